package service

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// Rows returns the rows of one service, or an error if the service does not exist.
func Rows(ctx context.Context, c *api.Client, rows []api.Row, service string) ([]api.Row, error) {
	rows = slices.DeleteFunc(rows, func(r api.Row) bool { return r.Service != service })
	if len(rows) > 0 {
		return rows, nil
	}
	s, err := c.Status(ctx)
	if err == nil && !slices.Contains(cli.ServiceNames(s), service) {
		err = fmt.Errorf("%w: %q; run 'orchctl ls' to list services", fsm.ErrNoSuchService, service)
	}
	return rows, err
}

// List returns 'orchctl ls'.
func (a Commands) List() *cobra.Command {
	cmd := &cobra.Command{
		Use: "ls", Short: "List services", Args: cli.SuggestDescribe, SuggestFor: []string{"services", "list"},
		Long: `List services.

  STATE      healthy, updating, crashing, unhealthy, unplaced, stopped or removing;
             completed or failed if it runs once;
             failing or slow if its requests are, instead of healthy or after another state
  READY      the containers that get traffic, and how many should run
  ADDRESS    its hosts (* is any host) and published ports, or else its name and port
  AGE        the time since it was created
  CAUSE      what is wrong, or what it waits for; 'orchctl describe SERVICE' shows more

-o wide adds:

  DESIRED    the number of replicas that should run
  HEALTHY    the number that pass their health check
  MIN-MAX    the limits for autoscaling
  TURN       the service's position in its cluster-wide round robin
  REQUESTS   the number of HTTP requests within the autoscaling window (scale.window)
  HOSTS      the host names that it serves
  PORTS      its published ports, as PUBLIC->CONTAINER
  REASON     why it has this number of replicas`,
		Example: "  orchctl ls\n  orchctl ls -o json | jq '.[].name'",
	}

	return selection.Bind(cmd, a.Session, selection.Rule{}, func(a invocation, _ []string) error {
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			s, err := c.Status(ctx)
			if err != nil {
				return err
			}
			if s.ClusterID == "" {
				return cli.ErrNoCluster
			}

			a.warnIfStale(s)
			services := append([]api.ServiceStatus{}, s.Services...) // [] rather than null in JSON
			services = slices.DeleteFunc(services, func(v api.ServiceStatus) bool {
				return a.Project.HidesService(v.Name)
			})

			return a.Print(services, func(w io.Writer) {
				cli.ServiceTable(w, services, a.Wide)
				if len(services) == 0 {
					fmt.Fprintln(w, "(no services: create one with 'orchctl apply -f FILE')")
				}
			})
		})
	})
}

// warnIfStale leaves JSON alone, because a script may capture both streams.
func (a invocation) warnIfStale(s api.Status) {
	if !s.Quorum && a.Output != "json" {
		fmt.Fprintln(a.Stderr, "warning: the cluster has no quorum, so these are the last known states; see 'orchctl status'")
	}
}
