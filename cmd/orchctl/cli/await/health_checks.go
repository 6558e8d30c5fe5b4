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
	check := func(s api.Status) (string, error) { return checkUnpassed(s, services) }
	return PollUntil(ctx, session, c, time.Now().Add(remaining), limit, (*api.Client).Status, check)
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
