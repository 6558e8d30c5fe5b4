package main

import (
	"cmp"
	"context"
	"errors"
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
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				unchanged, err := runChange(ctx, c, "service-stopped", name, func() error { return c.StopService(ctx, name) })
				if err != nil {
					return err
				}
				if wait == 0 {
					return a.printState(unchanged, map[string]string{"stopping": name}, "service %s is stopping or stopped; watch it with 'orchctl ps %[1]s'",
						name)
				}
				err = poll(cmd.Context(), a, c, wait, readOverview, func(o api.Overview) (string, error) {
					s := watchService(o, name)
					if i := slices.IndexFunc(s.rows, func(row api.Row) bool { return row.Port != 0 }); i >= 0 { // finished ones have no port
						return describeRow(s.rows[i]), s.checkIntent(true)
					}
					return "", s.checkIntent(true)
				})
				if err != nil {
					return fmt.Errorf("service %s has not stopped: %w", name, err)
				}
				return a.printState(unchanged, map[string]string{"stopped": name}, "service %s is stopped; 'orchctl start %[1]s' starts it again",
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
			return a.WithClient(cmd, func(ctx context.Context, c *api.Client) error {
				unchanged, err := runChange(ctx, c, "service-started", name, func() error { return c.StartService(ctx, name) })
				if err != nil {
					return err
				}
				if wait == 0 {
					return a.printState(unchanged, map[string]string{"starting": name}, "service %s is starting or running; watch it with 'orchctl ps %[1]s'",
						name)
				}
				watch := newStartWatch()
				err = poll(cmd.Context(), a, c, wait, readOverview, func(o api.Overview) (string, error) { return watch.check(watchService(o, name)) })
				if err != nil {
					return fmt.Errorf("service %s has no healthy container: %w", name, err)
				}
				result := "service %s is running"
				if watch.completed {
					result = "service %s has completed; 'orchctl restart %[1]s' runs it again"
				}
				return a.printState(unchanged, map[string]string{"started": name}, result, name)
			})
		},
	}
	addWaitFlag(cmd, &wait, 5*time.Minute, "one container has stayed healthy for "+startSteady.String())
	return cmd
}

// maxStartRestarts is how often a container may be restarted before start gives up. With the
// backoff, that leaves a service most of a minute for a database that starts with it.
const maxStartRestarts = 6

// startSteady is how long a container must stay healthy before start succeeds. One without a health
// check is healthy as soon as it runs, even if it is about to exit.
const startSteady = 2 * time.Second

// startWatch follows a service that was started.
type startWatch struct {
	generations  map[int]uint64 // the first one that was seen of each container
	healthySince map[rowGeneration]time.Time
	completed    bool
}

type rowGeneration struct {
	number     int
	generation uint64
}

func newStartWatch() *startWatch {
	return &startWatch{generations: map[int]uint64{}, healthySince: map[rowGeneration]time.Time{}}
}

// check returns what is pending until one container is healthy or all have completed, or why that
// is not to be expected.
func (w *startWatch) check(s watchedService) (pending string, err error) {
	if err := s.checkIntent(false); err != nil {
		return "", err
	}
	scheduled, crashing := 0, 0
	for _, row := range s.rows {
		if key := (rowGeneration{row.Number, row.Generation}); row.Status && row.Phase == fsm.Running {
			w.healthySince[key] = cmp.Or(w.healthySince[key], time.Now())
			if time.Since(w.healthySince[key]) >= startSteady {
				return "", nil
			}
			pending = fmt.Sprintf("%s/%d must stay healthy for %s", s.name, row.Number, startSteady)
		}
		if row.Port == 0 {
			continue
		}
		w.generations[row.Number] = min(row.Generation, cmp.Or(w.generations[row.Number], row.Generation))
		if scheduled++; row.Generation-w.generations[row.Number] >= maxStartRestarts {
			crashing++
		}
	}
	failed := slices.IndexFunc(s.rows, func(row api.Row) bool { return row.Phase == api.PhaseFailed })
	impaired := s.cluster.Status.Impaired
	blocked := slices.IndexFunc(impaired, func(i api.Impairment) bool { return i.What == "dependency" && i.Subject == s.name })
	switch {
	case pending != "":
		return pending, nil
	case scheduled > 0 && crashing == scheduled:
		return "", fmt.Errorf("it keeps crashing, and is still being restarted (%s); see 'orchctl logs %s --previous'", s.progress(), s.name)
	case scheduled == 0 && blocked >= 0 && !slices.ContainsFunc(s.rows, func(row api.Row) bool {
		// A container that waits for something else is one of the last good version.
		return row.Phase == fsm.Pending && !strings.HasSuffix(impaired[blocked].Reason, row.Reason)
	}):
		return "", errors.New(impaired[blocked].Reason)
	case scheduled > 0 || len(s.rows) == 0 || slices.ContainsFunc(s.rows, func(row api.Row) bool { return row.Phase == fsm.Pending }):
		return s.progress(), nil
	case failed >= 0:
		return "", fmt.Errorf("it has failed: %s", s.rows[failed].Reason)
	}
	w.completed = true
	return "", nil
}
