package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
)

const isolateHelp = `Isolate an open project. This cannot be undone. Its services and volumes keep their names.

The command first lists the calls that isolation would cut, as far as the nodes have seen them,
and the hosts and ports that stay open to everybody. Add the lines that it shows to the files of
the called services, and apply them, to keep a call working.

Calls are refused from the confirmation on. The containers then move to the project's own network
in a rolling update, and the command returns when the last one has moved.`

func (a Commands) isolateProjectCommand() *cobra.Command {
	var yes, dry, share bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "isolate NAME", Short: "Isolate an open project, with a rolling update", Args: cobra.ExactArgs(1), Long: isolateHelp,
		Example: "  orchctl project isolate shop --dry-run\n  orchctl project isolate shop",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				name := args[0]
				plan, err := c.PlanIsolation(ctx, name)
				if errors.Is(err, fsm.ErrNoSuchProject) {
					return fmt.Errorf("%w. Before its first apply, isolate a project with 'orchctl project create %s'",
						err, fsm.CommandArgument(name, "NAME"))
				}
				if err != nil {
					return err
				}
				if dry {
					return a.Print(plan, func(w io.Writer) { printIsolationPlan(w, plan) })
				}

				if !plan.Unchanged {
					// There is no point in asking if the node is going to refuse.
					willBeRefused := len(plan.Shared) > 0 && !share
					if err := a.confirmIsolation(cmd, plan, yes || willBeRefused); err != nil {
						return err
					}
					ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout) // the prompt does not count
					defer cancel()
					if err := c.IsolateProject(ctx, name, share); err != nil {
						return err
					}
				}

				moving := unmovedServices(plan.Project)
				if wait == 0 && len(moving) > 0 {
					return a.PrintState(plan.Unchanged, plan, "the containers of project %s are moving to its network; watch them with 'orchctl status'", name)
				}
				if err := a.waitForIsolation(cmd.Context(), c, name, moving, cmp.Or(wait, a.Timeout)); err != nil {
					return err
				}

				return a.PrintState(plan.Unchanged && len(moving) == 0, plan, "project %s is isolated", name)
			})
		},
	}

	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not prompt for confirmation")
	cmd.Flags().BoolVar(&dry, "dry-run", false, "Show the plan without isolating the project")
	cmd.Flags().BoolVar(&share, "share", false, "Keep the volumes and hosts that the project shares with others")
	await.AddFlag(cmd, &wait, 30*time.Minute, "all containers have moved")
	return cmd
}

// confirmIsolation shows the plan and asks. With JSON output, the text goes to stderr.
func (a Commands) confirmIsolation(cmd *cobra.Command, plan api.IsolationPlan, yes bool) error {
	text := cli.Session{Stdout: a.Stdout}
	if a.Output == "json" {
		text.Stdout = a.Stderr
	}
	if err := text.Print(nil, func(w io.Writer) { printIsolationPlan(w, plan) }); err != nil {
		return err
	}
	return a.Confirm(cmd, yes, fmt.Sprintf("Isolate project %s? This cannot be undone.", plan.Project.Name))
}

func printIsolationPlan(w io.Writer, plan api.IsolationPlan) {
	if plan.Unchanged {
		cli.Fprintf(w, "Project %s is isolated already.\n", plan.Project.Name)
		return
	}

	if len(plan.Cut.Calls) == 0 {
		fmt.Fprintln(w, "No known call would be cut.")
	} else {
		fmt.Fprintf(w, "These calls would be cut:\n\n")
		callsTable(w, plan.Cut.Calls)
		fmt.Fprintln(w)
	}

	fmt.Fprintln(w, describeCallCoverage(plan.Cut))
	if len(plan.Public) > 0 {
		fmt.Fprintln(w, "\nThese stay open to everybody, other projects included:")
	}

	for _, service := range slices.Sorted(maps.Keys(plan.Public)) {
		cli.Fprintf(w, "  %s\t%s\n", service, strings.Join(plan.Public[service], ", "))
	}

	if len(unmovedServices(plan.Project)) > 0 {
		fmt.Fprintln(w, "\nThese containers are replaced:")
	}

	for _, s := range unmovedServices(plan.Project) {
		how := "each once a stand-in is healthy"
		if s.StopsFirst {
			how = "each is stopped first; calls wait for its replacement"
		}
		cli.Fprintf(w, "  %s\t%s\t%s\n", s.Name, cli.Plural(s.Unmoved, "container"), how)
	}

	for _, shared := range plan.Shared {
		cli.Fprintf(w, "warning: %s; isolation does not end that, and needs --share\n", shared)
	}

	for _, warning := range plan.Warnings {
		cli.Fprintf(w, "warning: %s\n", warning)
	}
}

func unmovedServices(p api.ProjectInfo) []api.ProjectService {
	return slices.DeleteFunc(slices.Clone(p.Services), func(s api.ProjectService) bool { return s.Unmoved == 0 })
}

// waitForIsolation returns when every container has moved and is healthy again.
func (a Commands) waitForIsolation(
	ctx context.Context, c *api.Client, name string, moved []api.ProjectService, limit time.Duration,
) error {
	type progress struct {
		projects []api.ProjectInfo
		rows     []api.Row
	}

	fetch := func(c *api.Client, ctx context.Context) (p progress, err error) {
		if p.projects, err = c.Projects(ctx); err == nil {
			p.rows, err = c.PS(ctx)
		}
		return p, err
	}

	return await.Poll(ctx, a.Session, c, limit, fetch, func(p progress) (string, error) {
		i := slices.IndexFunc(p.projects, func(p api.ProjectInfo) bool { return p.Name == name })
		switch {
		case i < 0:
			return "", fmt.Errorf("%w: %q", fsm.ErrNoSuchProject, name)
		case !p.projects[i].Isolated:
			return "the node has not applied the change yet", nil
		}

		if left := unmovedServices(p.projects[i]); len(left) > 0 {
			return fmt.Sprintf("%s of %s to move; 'orchctl status' says why", cli.Plural(left[0].Unmoved, "container"), left[0].Name), nil
		}

		for _, row := range p.rows {
			if !row.Status && row.Phase != fsm.Draining && slices.ContainsFunc(moved, func(s api.ProjectService) bool { return s.Name == row.Service }) {
				return fmt.Sprintf("%s/%d to become healthy", row.Service, row.Number), nil
			}
		}

		return "", nil
	})
}
