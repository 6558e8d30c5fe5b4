package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/fsm"
)

func (a *app) stopCommand() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "stop SERVICE", Short: "Stop a service, keeping its spec and data", Args: cobra.ExactArgs(1),
		Long: `Stop all containers of a service, keeping its spec and data. The service stays stopped
until 'orchctl start', even after 'orchctl apply'. 'orchctl run' still works.`,
		Example: "  orchctl stop db\n  orchctl stop db --wait 0",
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.StopService(ctx, name); err != nil {
					return err
				}
				if wait == 0 {
					return a.printResult(map[string]string{"stopping": name}, "service %s is stopping; watch it with 'orchctl ps %[1]s'",
						name)
				}
				stopped := func(rows []api.Row) (bool, error) {
					return !slices.ContainsFunc(rows, func(row api.Row) bool { return row.Port != 0 }), nil // finished ones have no port
				}
				if err := a.waitForContainers(cmd, c, name, wait, stopped); err != nil {
					return fmt.Errorf("service %s has not stopped: %w", name, err)
				}
				return a.printResult(map[string]string{"stopped": name}, "service %s is stopped; 'orchctl start %[1]s' starts it again",
					name)
			})
		},
	}
	addWaitFlag(cmd, &wait, 5*time.Minute, "all containers have stopped")
	return cmd
}

func (a *app) startCommand() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "start SERVICE", Short: "Start a stopped service", Args: cobra.ExactArgs(1),
		Example: "  orchctl start db\n  orchctl start db --wait 20m",
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			return a.withClient(cmd, func(ctx context.Context, c *api.Client) error {
				if err := c.StartService(ctx, name); err != nil {
					return err
				}
				if wait == 0 {
					return a.printResult(map[string]string{"starting": name}, "service %s is starting; watch it with 'orchctl ps %[1]s'",
						name)
				}
				status, _ := c.Status(ctx) // best effort: if the wait times out, it gives the same advice
				for _, p := range status.Pending {
					// This matches the text of a pending action in agent/control, so that text must not change.
					if p.What == "start "+name {
						fmt.Fprintln(a.stderr, "waiting:", p.Reason)
					}
				}
				result := "service %s is running"
				started := func(rows []api.Row) (bool, error) {
					if slices.ContainsFunc(rows, func(row api.Row) bool { return row.Status && row.Phase == fsm.Running }) {
						return true, nil
					}
					if len(rows) == 0 || slices.ContainsFunc(rows, func(row api.Row) bool { return row.Port != 0 || row.Phase == fsm.Pending }) {
						return false, nil
					}
					if i := slices.IndexFunc(rows, func(row api.Row) bool { return row.Phase == api.PhaseFailed }); i >= 0 {
						return false, fmt.Errorf("it has failed: %s", rows[i].Reason)
					}
					result = "service %s has completed; 'orchctl restart %[1]s' runs it again"
					return true, nil
				}
				if err := a.waitForContainers(cmd, c, name, wait, started); err != nil {
					return fmt.Errorf("service %s has no healthy container: %w", name, err)
				}
				return a.printResult(map[string]string{"started": name}, result, name)
			})
		},
	}
	addWaitFlag(cmd, &wait, 5*time.Minute, "one container is healthy")
	return cmd
}

// waitForContainers waits until done returns true or an error for the containers of a service.
func (a *app) waitForContainers(cmd *cobra.Command, c *api.Client, service string, limit time.Duration, done func([]api.Row) (bool, error)) error {
	return poll(cmd.Context(), a, c, limit, (*api.Client).PSAll, func(rows []api.Row) (string, error) {
		rows = slices.DeleteFunc(rows, func(row api.Row) bool { return row.Service != service })
		switch ok, err := done(rows); {
		case ok || err != nil:
			return "", err
		case len(rows) == 0:
			return "no container is scheduled; run 'orchctl status' to see why", nil
		case rows[0].Node == "":
			return rows[0].Reason, nil
		}
		row := rows[0]
		return strings.TrimSuffix(fmt.Sprintf("%s/%d on %s is %s: %s", service, row.Number, row.Node, row.Phase, row.Reason), ": "), nil
	})
}
