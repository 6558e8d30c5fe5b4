package deployment

import (
	"context"
	"fmt"
	"io"
	"slices"

	"orch/agent/api"
)

// WarnOfLostWayBack names each project that has a way back, and is about to lose one of the services. It ignores
// errors, because a cluster below fsm.DeploymentLevel has no deployments, and must still remove a service.
func WarnOfLostWayBack(ctx context.Context, stderr io.Writer, c *api.Client, services []string) {
	owners, _ := c.Owners(ctx)
	var projects []string
	for _, name := range services {
		if project := owners.Services[name]; project != "" && !slices.Contains(projects, project) {
			projects = append(projects, project)
		}
	}

	for _, project := range projects {
		if list, _ := c.Deployments(ctx, project); slices.ContainsFunc(list, api.DeploymentInfo.HasWayBack) {
			fmt.Fprintf(stderr, "warning: this ends the way back of project %s for the removed services: no rollback "+
				"returns them to an earlier deployment, even after you apply them again; checkpoints and backups stay; "+
				"to keep the revisions too, use 'orchctl stop' or 'orchctl restart' instead\n", project)
		}
	}
}
