package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// printVolumePlan prints what a plan means for a service's data, whether the service fits into
// memory, and whether it pauses.
func printVolumePlan(w io.Writer, p api.Plan) {
	for _, v := range p.Volumes {
		label, scope := "volume", ""
		if v.Warning {
			label = "warning"
		}
		if v.Scope != "" {
			scope = ", scope " + v.Scope
		}
		fmt.Fprintf(w, "  %s:\t%s at %s%s: %s\n", label, v.Name, v.Target, scope, v.Note)
		if v.Backup != "" {
			fmt.Fprintf(w, "  backup:\t%s: %s\n", v.Name, v.Backup)
		}
	}
	if p.Memory != "" {
		fmt.Fprintf(w, "  warning:\t%s\n", p.Memory)
	}
	if p.Pause {
		fmt.Fprintf(w, "  pause:\tthe service is down from the stop of the old container until the new one is healthy\n")
	}
	if p.Stopped {
		fmt.Fprintf(w, "  note:\tthe service is stopped; it runs this revision after 'orchctl start %s'\n", p.Service)
	}
}

// chooseVolumeData decides which directory a new cluster volume keeps if several nodes have one:
// that of --data-from, or of the node that the user enters at the prompt. Scripts get the plan's
// error instead.
func (a *app) chooseVolumeData(cmd *cobra.Command, specs []fsm.Spec, dataFrom string) error {
	for i := range specs {
		specs[i].Source.DataFrom = dataFrom
		if dataFrom != "" || len(specs[i].Volumes) == 0 || !cli.StdinIsTerminal(cmd) {
			continue
		}
		err := a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
			_, err := c.Plan(ctx, specs[i], api.ApplyOptions{})
			return err
		})
		if !errors.Is(err, fsm.ErrVolumeAmbiguous) {
			continue
		}
		fmt.Fprintf(a.Stderr, "service %s: %v\nKeep the data of which node? ", specs[i].Name, err)
		line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
		if specs[i].Source.DataFrom = strings.TrimSpace(line); specs[i].Source.DataFrom == "" {
			return errors.New("nothing was done")
		}
	}
	return checkScopes(specs)
}

// checkScopes finds two services of one file that declare a volume differently, before the first
// of them is applied.
func checkScopes(specs []fsm.Spec) error {
	for i, spec := range specs {
		for _, v := range spec.Volumes {
			j := slices.IndexFunc(specs[:i], func(other fsm.Spec) bool {
				theirs, _ := other.Volume(v.Name)
				return theirs.Scope != "" && v.Scope != "" && theirs.Scope != v.Scope
			})
			if j >= 0 {
				theirs, _ := specs[j].Volume(v.Name)
				return fmt.Errorf("volume %s has scope %s in service %s, and scope %s in service %s: declare it the same way in both, or use another name",
					v.Name, theirs.Scope, specs[j].Name, v.Scope, spec.Name)
			}
		}
	}
	return nil
}
