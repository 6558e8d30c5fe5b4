package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Push returns 'orchctl push'.
func (a Commands) Push() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "push IMAGE", Short: "Upload a local image to all nodes, without a registry", Args: cobra.ExactArgs(1),
		Long: `Upload a local image to all nodes, without a registry.

Only the layers that some node lacks are uploaded. They are compressed and sent once, and the
nodes copy them from each other. An interrupted upload resumes where it stopped. The image is
read from the Docker Engine selected by $DOCKER_HOST, $DOCKER_CONTEXT or 'docker context use'.

If the command's project is isolated, the name means this image only in that project. Otherwise
it does so in the whole cluster.`,
		Example: "  docker build -t shop:7 . && orchctl push shop:7\n  DOCKER_HOST=unix:///run/user/1000/docker.sock orchctl push shop:7",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				project, err := selection.Choose(ctx, a.Session, c)
				if err != nil {
					return err
				}

				start := time.Now()
				as := fsm.ProjectImageName{Name: args[0]}

				pushed := args[0]
				if project.Isolated {
					fmt.Fprintf(a.Stderr, "project %s (%s)\n", project.Name, project.Origin)
					as.Project, pushed = project.Name, fmt.Sprintf("%s of project %s", args[0], project.Name)
				} else if project.Strict {
					fmt.Fprintf(a.Stderr, "project %s is open, so %s gets this image in the whole cluster\n", project.Name, args[0])
				}

				if !project.Isolated {
					list, err := c.Images(ctx, cli.WithoutSizes)
					if err != nil {
						return err
					}
					fmt.Fprint(a.Stderr, ownImageNote(list, args[0]))
				}

				sent, err := docker.Push(cmd.Context(), a.Session, c, args[0], as)
				if err != nil {
					return err
				}

				nodes, err := a.waitForImage(cmd.Context(), c, sent.Key, wait)
				if err != nil {
					return err
				}

				return a.PrintResult(sent, "%s is on %s after %s; uploaded %s",
					pushed, cli.Plural(nodes, "node"), time.Since(start).Round(100*time.Millisecond), units.HumanSize(float64(sent.Sent)))
			})
		},
	}

	cmd.Flags().DurationVar(&wait, "wait", 10*time.Minute, "How long to wait until every node has the image")
	return cmd
}

// ownImageNote returns a line about the projects that a push for the whole cluster does not reach, or "".
func ownImageNote(list []api.ImageInfo, name string) string {
	var projects []string
	for _, i := range list {
		for _, n := range i.ProjectNames {
			if n.Name == name {
				projects = append(projects, n.Project)
			}
		}
	}
	if len(projects) == 0 {
		return ""
	}
	slices.Sort(projects)
	return fmt.Sprintf("note: these projects keep their own %s, unless you push it with -p PROJECT: %s\n", name, strings.Join(projects, ", "))
}

// waitForImage waits until every live node has the image, and returns the number of nodes that have
// it.
func (a Commands) waitForImage(ctx context.Context, c *api.Client, key string, limit time.Duration) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for progress := await.NewProgress(a.Session); ; {
		list, err := c.Images(ctx, cli.WithoutSizes)
		if errors.As(err, new(*api.Error)) {
			return 0, err
		}

		i := slices.IndexFunc(list, func(i api.ImageInfo) bool { return i.Key == key })
		var missing []string
		has, failed := 0, 0
		if err == nil && i >= 0 {
			nodes, err := c.Nodes(ctx)
			for _, copied := range list[i].Nodes {
				alive := slices.ContainsFunc(nodes, func(n api.NodeInfo) bool { return n.ID == copied.Node && n.Status == fsm.NodeAlive })
				if copied.Has {
					has++
				} else if alive || err != nil {
					missing = append(missing, copied.Node+": "+reasonOrUnknown(copied.Reason))
					if copied.Failed {
						failed++
					}
				}
			}

			if len(missing) == 0 && err == nil {
				return has, nil
			}
			if failed > 0 && failed == len(missing) {
				return has, fmt.Errorf("image is on %s; the other transfers failed and will be retried (see 'orchctl images'): %s",
					cli.Plural(has, "node"), strings.Join(missing, "; "))
			}
		}

		progress.Show(cmp.Or(strings.Join(missing, "; "), "the node has not listed the image"))
		if await.Sleep(ctx, imagePollInterval) != nil {
			if cli.IsInterrupted(ctx) {
				return 0, errors.New("the wait was interrupted; the image is pushed, and the nodes go on copying it")
			}
			return 0, fmt.Errorf("the image did not reach every node within --wait %s; transfers continue in the background (see 'orchctl images'): %s",
				appspec.FormatDuration(limit), strings.Join(missing, "; "))
		}
	}
}

const imagePollInterval = 50 * time.Millisecond
