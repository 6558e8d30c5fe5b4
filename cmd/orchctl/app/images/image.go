// Package images has the commands that list, push and prune images, and that store the credentials of
// registries. Package docker builds and uploads the images.
package images

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

// Images returns 'orchctl images'.
func (a Commands) Images() *cobra.Command {
	cmd := &cobra.Command{
		Use: "images", Short: "List images with their sizes, revisions and nodes", Args: cobra.NoArgs,
		Example: "  orchctl images\n  orchctl images prune --dry-run",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			project, err := selection.Explicit(ctx, a.Session, c)
			if err != nil {
				return err
			}

			list, err := c.Images(ctx, cli.WithSizes)
			if err != nil {
				return err
			}

			list = slices.DeleteFunc(list, func(i api.ImageInfo) bool { return project != "" && !slices.Contains(i.Projects, project) })
			return a.Print(list, func(w io.Writer) { imagesTable(w, list) })
		}),
	}

	cmd.AddCommand(a.imagesPruneCommand())
	return cmd
}

func imagesTable(w io.Writer, list []api.ImageInfo) {
	hasProjects := slices.ContainsFunc(list, func(i api.ImageInfo) bool { return len(i.ProjectNames) > 0 })
	fmt.Fprint(w, "IMAGE\tKEY\tSIZE\tREVISIONS\tNODES")
	if hasProjects {
		fmt.Fprint(w, "\tPUSHED FOR")
	}

	fmt.Fprintln(w)
	for _, i := range list {
		size := "-"
		if i.Size > 0 {
			size = units.HumanSize(float64(i.Size))
		}

		var nodes []string
		for _, n := range i.Nodes {
			switch {
			case n.Has:
				nodes = append(nodes, n.Node)
			default:
				nodes = append(nodes, fmt.Sprintf("not %s (%s)", n.Node, reasonOrUnknown(n.Reason)))
			}
		}

		_, digits, _ := strings.Cut(i.Key, ":")
		revisions := cli.OrDash(strings.Join(i.Services, ", "))
		cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s", i.Name, digits[:min(12, len(digits))], size, revisions, strings.Join(nodes, ", "))

		if hasProjects {
			var projects []string
			for _, n := range i.ProjectNames {
				projects = append(projects, n.Project)
			}
			slices.Sort(projects)
			cli.Fprintf(w, "\t%s", cmp.Or(strings.Join(slices.Compact(projects), ", "), "-"))
		}

		fmt.Fprintln(w)
	}
}

func reasonOrUnknown(reason string) string { return cmp.Or(reason, "no reason reported") }

func (a Commands) imagesPruneCommand() *cobra.Command {
	var dry bool
	cmd := &cobra.Command{
		Use: "prune", Short: "Remove unused pushed images", Args: cobra.NoArgs, Example: "  orchctl images prune --dry-run",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			project, err := selection.Explicit(ctx, a.Session, c)
			if err != nil {
				return err
			}

			list, err := c.PruneProjectImages(ctx, project, dry)
			if err != nil {
				return err
			}

			outcome := "removed"
			if dry {
				outcome = "would be removed"
			}

			return a.Print(list, func(w io.Writer) {
				for _, i := range list {
					cli.Fprintf(w, "%s\t%s\n", i.Name, outcome)
				}
				if len(list) == 0 {
					fmt.Fprintln(w, "no unused images")
				}
			})
		}),
	}

	cmd.Flags().BoolVar(&dry, "dry-run", false, "List the images without removing them")
	return cmd
}
