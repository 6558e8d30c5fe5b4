package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// servesPort80 reports whether a spec has every host and path of the nodes' HTTP proxy.
func servesPort80(s fsm.Spec) bool {
	return s.Public() && len(s.Hosts) == 0 && slices.Contains(s.Routes, "/")
}

// declinesPort80 asks in a terminal whether a new service may have port 80, which its file does not
// ask for. Scripts go on, as they always have.
func (a *app) declinesPort80(cmd *cobra.Command, file specFile, o *applyFlags) bool {
	if file.unaskedPort80 == "" || o.yes || o.dry || !cli.StdinIsTerminal(cmd) {
		return false
	}
	return a.Confirm(cmd, false, fmt.Sprintf("The file does not ask for port 80. Open it on every node for service %s? Otherwise only the file's ports are published.",
		file.unaskedPort80)) != nil && cmd.Context().Err() == nil
}

// planInFile plans the i-th service of a file. It may take port 80 from an earlier one that gives
// it up. Each plan has its own timeout, because a node may wait for its engine in each.
func (a *app) planInFile(ctx context.Context, c *api.Client, specs []fsm.Spec, i int, o api.ApplyOptions) (api.Plan, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	p, err := c.Plan(ctx, specs[i], o)
	if errors.Is(err, fsm.ErrRouteTaken) && i > 0 && servesPort80(specs[i]) && c.CheckTogether(ctx, specs) == nil {
		o.RoutesFreed = true
		return c.Plan(ctx, specs[i], o)
	}
	return p, err
}
