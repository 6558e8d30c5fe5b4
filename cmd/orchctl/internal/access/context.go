package access

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/pki"
	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/connection"
	"orch/fsm"
)

// Login returns 'orchctl login'.
func (a Commands) Login() *cobra.Command {
	var name string
	cmd := &cobra.Command{
		Use: "login BUNDLE", Short: "Log in to a cluster with a bundle from 'orchctl grant'", Args: cobra.ExactArgs(1),
		Long:    "Log in to a cluster with a bundle from 'orchctl grant'. Pass - to read the bundle from stdin.",
		Example: "  orchctl login bob.bundle\n  ssh node1 orchctl grant bob --role read --out - | orchctl login -",
		RunE: func(cmd *cobra.Command, args []string) error {
			content, err := cli.ReadSecret(args[0], cmd.InOrStdin(), maxBundleSize)
			if err != nil {
				return err
			}
			b, err := connection.DecodeBundle(string(content))
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			if name == "" {
				name = b.Name + "." + b.ClusterID[:min(6, len(b.ClusterID))]
			}
			if !pki.ValidName(name) || name == connection.CurrentFile {
				return fmt.Errorf("--name %q: use lower-case letters, digits, dots, dashes and underscores", name)
			}
			b.Context = name
			if _, err := b.Client(b.Addrs[0]); err != nil {
				return err
			}
			if err := b.SaveAsCurrent(); err != nil {
				return fmt.Errorf("store the context: %w", err)
			}
			return a.PrintResult(map[string]string{"context": name, "cluster_id": b.ClusterID},
				"Logged in to cluster %s as %s with role %s, valid until %s.\nThe current context is now %s. The bundle has been stored, so delete the file.",
				b.ClusterID, b.Name, b.Role, b.Until.Local().Format(time.DateTime), name)
		},
	}
	cmd.Flags().StringVar(&name, "name", "", "Name of the context (default NAME.CLUSTER)")
	return cmd
}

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
				return a.PrintState(true, map[string]string{"context": current}, "%s is the current context", current)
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

// maxBundleSize is the maximum size of a bundle file, in bytes. A typical bundle has about 4,000.
const maxBundleSize = 1 << 20
