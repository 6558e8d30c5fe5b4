package container

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/app/service"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

// PS returns 'orchctl ps'.
func (a Commands) PS() *cobra.Command {
	cmd := &cobra.Command{
		Use: "ps [SERVICE]", Short: "List containers", Args: cobra.MaximumNArgs(1),
		Long: `List the containers of all services, or of one.

  CONTAINER    the service and the container's number
  STATE        healthy, pending, starting, crashing, unhealthy, stopping, stopped or unplaced;
               running, completed or failed if it runs once; degraded or unknown if its node is dead
  RESTARTS     its crashes and failed health checks since its last deploy or planned move
  AGE          the time since it was deployed, or moved to its node
  NODE, PORT   where the container listens
  REASON       why it is in this state; "not ready" if its readiness check keeps traffic away

-o wide adds:

  STATUS       True if it passes its health check and False if not; Degraded if it passes
               but its node is dead
  TURN         with 'turn: exact', 1 for the container that gets the next request and 0 for
               the others; "-" with leased turns, because each node then has its own next one
  GENERATION   increases each time the container is replaced under the same number
  PHASE        pending, starting, running, draining, stopped, completed or failed
  IMAGE        the image that it runs`,
		Example: "  orchctl ps\n  orchctl ps acts\n  orchctl ps -o json | jq '.[].addr'",
	}

	return selection.Bind(cmd, a.Session, selection.Rule{Args: 1}, func(a invocation, args []string) error {
		return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			rows, err := c.PSAll(ctx)
			if err == nil && len(rows) == 0 && isOutsideCluster(ctx, c) {
				return cli.ErrNoCluster
			}
			if err == nil && len(args) > 0 {
				rows, err = service.Rows(ctx, c, rows, args[0])
			}
			if err != nil {
				return err
			}

			rows = slices.DeleteFunc(rows, func(r api.Row) bool { return a.Project.HidesService(r.Service) })
			images, _ := c.Images(ctx, cli.WithoutSizes) // they only add a remark
			if a.Project.Strict {
				images = slices.DeleteFunc(images, func(i api.ImageInfo) bool {
					return !slices.ContainsFunc(i.Services, func(revision string) bool {
						return a.Project.HasService(strings.Fields(revision)[0])
					})
				})
			}

			return a.Print(rows, func(w io.Writer) {
				cli.ContainerTable(w, rows, cli.TableWidth(a.Wide))
				printMissingImages(w, images)
			})
		})
	})
}

// isOutsideCluster reports whether the node says that it is in no cluster.
func isOutsideCluster(ctx context.Context, c *api.Client) bool {
	status, err := c.Status(ctx)
	return err == nil && status.ClusterID == ""
}

// printMissingImages lists the images that containers may be waiting for.
func printMissingImages(w io.Writer, images []api.ImageInfo) {
	for _, i := range images {
		for _, n := range i.Nodes {
			if !n.Has && n.Reason != "" && i.Wanted {
				cli.Fprintf(w, "%s is not on %s: %s\n", i.Name, n.Node, n.Reason)
			}
		}
	}
}
