package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/await"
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
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				unchanged, err := runChange(ctx, c, "service-stopped", name, func() error { return c.StopService(ctx, name) })
				if err != nil {
					return err
				}
				if wait == 0 {
					return a.printState(unchanged, map[string]string{"stopping": name}, "service %s is stopping or stopped; watch it with 'orchctl ps %[1]s'",
						name)
				}
				if err := await.Stopped(cmd.Context(), &a.Session, c, name, wait); err != nil {
					return fmt.Errorf("service %s has not stopped: %w", name, err)
				}
				return a.printState(unchanged, map[string]string{"stopped": name}, "service %s is stopped; 'orchctl start %[1]s' starts it again",
					name)
			})
		},
	}
	await.AddFlag(cmd, &wait, 5*time.Minute, "all containers have stopped")
	return cmd
}

func (a *app) startCommand() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "start SERVICE", Short: "Start a stopped service", Args: cobra.ExactArgs(1),
		Example: "  orchctl start db\n  orchctl start db --wait 20m",
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				unchanged, err := runChange(ctx, c, "service-started", name, func() error { return c.StartService(ctx, name) })
				if err != nil {
					return err
				}
				if wait == 0 {
					return a.printState(unchanged, map[string]string{"starting": name}, "service %s is starting or running; watch it with 'orchctl ps %[1]s'",
						name)
				}
				completed, err := await.Started(cmd.Context(), &a.Session, c, name, wait)
				if err != nil {
					return fmt.Errorf("service %s has no healthy container: %w", name, err)
				}
				result := "service %s is running"
				if completed {
					result = "service %s has completed; 'orchctl restart %[1]s' runs it again"
				}
				return a.printState(unchanged, map[string]string{"started": name}, result, name)
			})
		},
	}
	await.AddFlag(cmd, &wait, 5*time.Minute, "one container has stayed healthy for "+await.StartSteady.String())
	return cmd
}
