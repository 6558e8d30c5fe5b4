package access

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/connection"
	"orch/fsm"
)

// contextInfo is one entry in the output of 'orchctl context'.
type contextInfo struct {
	Name      string    `json:"name"`
	ClusterID string    `json:"cluster_id"`
	Person    string    `json:"person"`
	Role      fsm.Role  `json:"role"`
	Until     time.Time `json:"until"`
	Current   bool      `json:"current"`
}

// Context returns 'orchctl context'.
func (a Commands) Context() *cobra.Command {
	var remove bool
	cmd := &cobra.Command{
		Use: "context [NAME]", Short: "List the clusters that you are logged in to, or switch to one", Args: cobra.MaximumNArgs(1),
		Example: "  orchctl context\n  orchctl context bob.1f3a90\n  orchctl context bob.1f3a90 --remove",
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 && remove {
				return errors.New("--remove needs the name of a context: run 'orchctl context' to list them")
			}
			if len(args) == 0 {
				return a.listContexts()
			}
			if _, err := connection.LoadContext(args[0]); err != nil {
				return err
			}
			if current, err := connection.CurrentContext(); !remove && err == nil && current == args[0] {
				return a.PrintUnchanged(map[string]string{"context": current}, "%s is the current context", current)
			}

			if !remove {
				if err := connection.SetCurrentContext(args[0]); err != nil {
					return err
				}
				return a.PrintResult(map[string]string{"context": args[0]}, "switched to context %s", args[0])
			}

			if err := connection.RemoveContext(args[0]); err != nil {
				return err
			}

			return a.PrintResult(map[string]string{"removed": args[0]},
				"removed context %s from this machine; use 'orchctl revoke' to revoke its access everywhere", args[0])
		},
	}

	cmd.Flags().BoolVar(&remove, "remove", false, "Remove the context and its key")
	return cmd
}

func (a Commands) listContexts() error {
	current, err := connection.CurrentContext()
	if err != nil {
		return err
	}

	names, err := connection.ContextNames()
	if err != nil {
		return err
	}

	list := []contextInfo{}
	for _, name := range names {
		b, err := connection.LoadContext(name)
		if err != nil {
			return err
		}
		list = append(list, contextInfo{name, b.ClusterID, b.Name, b.Role, b.Until, name == current})
	}

	return a.Print(list, func(w io.Writer) {
		fmt.Fprintln(w, "CONTEXT\tCLUSTER\tUSER\tROLE\tEXPIRES\tCURRENT")
		for _, c := range list {
			mark := ""
			if c.Current {
				mark = "*"
			}
			cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", c.Name, c.ClusterID, c.Person, c.Role, c.Until.Local().Format(time.DateTime), mark)
		}

		if len(list) == 0 {
			fmt.Fprintln(w, "(no contexts: create one with 'orchctl login BUNDLE')")
		}
	})
}
