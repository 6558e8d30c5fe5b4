// Package node has the commands that add, list, drain, label, reboot and remove nodes.
package node

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// Commands creates the commands of this package.
type Commands struct{ *cli.Session }

// Node offers the node commands under the names that Docker users expect.
func (a Commands) Node() *cobra.Command {
	return cli.ParentCommand("node", "Manage nodes (ls, rm, drain, undrain, reboot)",
		a.rebootCommand(),
		cli.AsSubcommand(a.List(), "node", "ls", "list"),
		cli.AsSubcommand(a.Remove(), "node", "rm", "remove"),
		cli.AsSubcommand(a.Drain(), "node", "drain"),
		cli.AsSubcommand(a.Undrain(), "node", "undrain"))
}

// List returns 'orchctl nodes'.
func (a Commands) List() *cobra.Command {
	return &cobra.Command{
		Use: "nodes", Short: "List nodes", Args: cobra.NoArgs, Example: "  orchctl nodes",
		RunE: cli.Show(a.Session, (*api.Client).Nodes, Table),
	}
}

// Table prints the nodes as 'orchctl node ls' does.
func Table(w io.Writer, nodes []api.NodeInfo) {
	fmt.Fprintln(w, "NODE\tADDR\tPROXY\tROLE\tSTATUS\tAPPLIED\tVERSION\tLABELS")
	for _, n := range nodes {
		var labels []string
		for _, k := range slices.Sorted(maps.Keys(n.Labels)) {
			labels = append(labels, k+"="+n.Labels[k])
		}
		if n.Status == fsm.NodeDraining && n.Drained {
			n.Status = "drained"
		}
		applied := "-" // the node did not respond
		if n.AppliedIndex > 0 {
			applied = strconv.FormatUint(n.AppliedIndex, 10)
		}
		cli.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
			n.ID, n.Addr, n.ProxyAddr, n.Role, n.Status, applied, n.Version, strings.Join(labels, " "))
	}
}
