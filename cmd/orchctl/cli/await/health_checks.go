package await

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// HealthChecks waits until services that are rolled out have passed their health checks, because a rollout goes on
// without an optional check. Its error is no reason for a rollback. The limit has been running since began.
func HealthChecks(ctx context.Context, session *cli.Session, c *api.Client, services []string, began time.Time,
	limit time.Duration) error {
	if len(services) == 0 {
		return nil
	}

	remaining := max(limit-time.Since(began), session.Timeout) // a rollout may end at the last moment
	watch := checkWatch{services: services, revisions: map[string]uint64{}}
	return PollUntil(ctx, session, c, time.Now().Add(remaining), limit, (*api.Client).Overview, watch.check)
}

// checkWatch follows the health checks of services.
type checkWatch struct {
	services  []string
	revisions map[string]uint64 // of each service that was seen with a check that has not passed
}

// check fails if such a service is replaced, stopped or asleep, because its check would then seem to have passed.
func (w checkWatch) check(o api.Overview) (pending string, err error) {
	for _, name := range w.services {
		s := watchService(o, name)
		newest := o.Services[name].Revision
		if s.status.UnpassedCheck != nil {
			w.revisions[name] = cmp.Or(w.revisions[name], newest)
		}

		awaited, isAwaited := w.revisions[name]
		if !isAwaited {
			continue
		}
		if err := s.checkIntent(wantRunning); err != nil {
			return "", fmt.Errorf("service %s: %w", name, err)
		}
		if s.status.State == api.StateSleeping {
			return "", fmt.Errorf("service %s: its preview has fallen asleep before it passed its health check", name)
		}
		if newest > awaited {
			return "", fmt.Errorf("service %s: %w", name, replacedError(awaited, newest))
		}
	}

	return checkUnpassed(o.Status, w.services)
}

// checkUnpassed returns a check that may still pass, or an error with those that are overdue.
func checkUnpassed(status api.Status, services []string) (pending string, err error) {
	var overdue []string
	for _, s := range status.Services {
		if s.UnpassedCheck == nil || !slices.Contains(services, s.Name) {
			continue
		}

		text := "service " + cli.OneLine(s.UnpassedCheck.Describe(s.Name))
		if s.UnpassedCheck.Overdue {
			overdue = append(overdue, text)
		}
		pending = cmp.Or(pending, text)
	}

	if len(overdue) > 0 {
		return "", fmt.Errorf("%s: %s", strings.Join(overdue, "; "), api.UnpassedCheckAdvice)
	}
	return pending, nil
}

// ServicesOf returns the names of the services that rollouts follow.
func ServicesOf(rollouts []*Rollout) (names []string) {
	for _, r := range rollouts {
		names = append(names, r.Service)
	}
	return names
}
