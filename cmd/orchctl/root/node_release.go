package root

import (
	"context"
	"errors"
	"fmt"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// checkRelease refuses a node that is older than 1.0.0. Its responses lack fields, which a command would take
// for empty ones.
func (a *app) checkRelease(ctx context.Context, c *api.Client) error {
	if _, ok := a.supportedNodes.Load(c.Addr()); ok {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	report, err := c.Report(ctx)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) { // the command would only wait as long again
		return err
	}
	if err != nil || report.Node == "" {
		return nil // the command's own request explains the failure
	}

	if report.SupportedLevel() < cli.OldestNodeLevel {
		return fmt.Errorf("node %s runs orchd %s, which is older than 1.0.0 and does not work with this orchctl: "+
			"use the orchctl on that node, or upgrade the cluster (see docs/upgrading.md)", report.Node, report.Version)
	}
	a.supportedNodes.Store(c.Addr(), true)
	return nil
}
