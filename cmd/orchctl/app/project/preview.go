package project

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
)

// Preview returns 'orchctl preview'.
func (a Commands) Preview() *cobra.Command {
	return cli.ParentCommand("preview", "Manage previews, such as one for each pull request (up, ls, rm)",
		apply.PreviewCommand(a.Session), a.listPreviewsCommand(), a.removePreviewCommand())
}

func (a Commands) listPreviewsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List previews", Args: cobra.NoArgs, Example: "  orchctl preview ls\n  orchctl preview ls -p staging -o json",
		RunE: a.RunWithClient(func(ctx context.Context, c *api.Client, _ []string) error {
			list, err := c.Previews(ctx)
			if err != nil {
				return err
			}
			parent, _ := a.ExplicitProject()
			list = slices.DeleteFunc(list, func(p api.PreviewInfo) bool { return parent != "" && p.Parent != parent })
			return a.Print(list, func(w io.Writer) { previewsTable(w, list) })
		}),
	}
}

func previewsTable(w io.Writer, list []api.PreviewInfo) {
	fmt.Fprintln(w, "NAME\tPARENT\tSTATE\tURL\tLAST USED\tEXPIRES")
	for _, p := range list {
		used := "-"
		if !p.LastUsed.IsZero() {
			used = cli.Age(p.LastUsed) + " ago"
		}
		if len(p.URLs) == 0 {
			p.URL = "-"
		}
		cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", p.Name, p.Parent, p.State, p.URL, used, p.Expires.Local().Format(time.DateTime))
	}
	if len(list) == 0 {
		fmt.Fprintln(w, "(no previews: create one with 'orchctl preview up NAME')")
	}
}

func (a Commands) removePreviewCommand() *cobra.Command {
	var yes bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "rm NAME", Aliases: []string{"remove"}, Short: "Remove a preview with its data", Args: cobra.ExactArgs(1),
		Long: `Remove a preview with its services, volumes, variables, networks, images and logs, and wait until it is
gone. The command also succeeds if it is gone already. NAME may be the branch that 'preview up' was given.`,
		Example: "  orchctl preview rm pr-12 -p staging --yes",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := selection.CheckPreviewName(args[0]); err != nil {
				return err
			}

			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				parent, err := selection.PreviewParent(ctx, a.Session, c, selection.ProjectOfDirectory)
				if err != nil {
					return err
				}

				name := selection.PreviewName(a.Stderr, parent, args[0])
				result := map[string]string{"removed": name, "parent": parent}
				if exists, err := findPreview(ctx, c, parent, name, args[0]); err != nil {
					return err
				} else if !exists {
					return a.PrintUnchanged(result, "project %s has no preview %s", parent, name)
				}

				preview, err := readProject(ctx, c, fsm.PreviewProject(parent, name))
				if err == nil {
					_, err = a.listDeletedVariables(ctx, c, preview)
				}
				if err != nil {
					return err
				}

				if err := a.Confirm(cmd, yes, fmt.Sprintf("Remove preview %s of project %s, and delete its data?", name, parent)); err != nil {
					return err
				}
				if err := apply.RemovePreview(cmd.Context(), a.Session, c, parent, name, wait); err != nil {
					return err
				}
				if wait == 0 {
					return a.PrintResult(result, "preview %s is being removed; watch it with 'orchctl preview ls'", name)
				}

				return a.PrintResult(result, "preview %s of project %s is removed", name, parent)
			})
		},
	}

	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt for confirmation")
	await.AddFlag(cmd, &wait, 5*time.Minute, "the preview is gone")
	return cmd
}

// findPreview reports whether a preview exists. A parent that the user does not have is an error,
// because success would hide a misspelled name or the wrong directory. So is an argument that names a
// preview's project.
func findPreview(ctx context.Context, c *api.Client, parent, name, arg string) (bool, error) {
	if _, err := c.Owners(ctx); err != nil { // the node catches up for this request
		return false, err
	}
	list, err := c.PreviewsAndRehearsals(ctx)
	if err != nil || slices.ContainsFunc(list, func(p api.PreviewInfo) bool { return p.Parent == parent && p.Name == name }) {
		return err == nil, err
	}
	if i := slices.IndexFunc(list, func(p api.PreviewInfo) bool { return p.Project == arg }); i >= 0 {
		return false, fmt.Errorf(
			"%s is the project of a preview, not its name: remove it with 'orchctl preview rm %s -p %s'",
			arg, list[i].Name, list[i].Parent)
	}
	return false, selection.RequireParent(ctx, c, parent)
}

func errIsPreview(p api.ProjectInfo) error {
	return fmt.Errorf("project %s is a %s: remove it with '%s'", p.Name, selection.PreviewKind(p),
		selection.PreviewCommandLine("rm", p))
}
