package await

import (
	"context"
	"fmt"
	"slices"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// WithDataAdvice ends the error of a failed wait with what the failure has left in the data of the projects,
// and how to undo that. It returns nil for nil, and adds nothing if the cluster cannot say.
func WithDataAdvice(ctx context.Context, session *cli.Session, c *api.Client, err error, projects ...string) error {
	for _, project := range slices.Compact(slices.Sorted(slices.Values(projects))) {
		if err == nil || project == "" {
			continue
		}

		_ = Poll(ctx, session, c, session.Timeout,
			func(c *api.Client, ctx context.Context) ([]api.DeploymentInfo, error) {
				return c.Deployments(ctx, project)
			},
			func(list []api.DeploymentInfo) (string, error) {
				if len(list) > 0 && list[0].DataAdvice != "" {
					err = fmt.Errorf("%w\n%s", err, list[0].DataAdvice)
				}
				return "", nil
			})
	}

	return err
}
