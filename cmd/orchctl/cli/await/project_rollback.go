package await

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// ProjectRollback waits until a project runs what a rollback has returned it to. That includes the services which
// it has not changed, because an earlier command or an automatic rollback may have.
func ProjectRollback(ctx context.Context, session *cli.Session, c *api.Client, p api.ProjectRollbackPlan,
	limit time.Duration) error {
	for _, name := range p.Stop {
		if err := Stopped(ctx, session, c, name, limit); err != nil {
			return fmt.Errorf("service %s: %w", name, err)
		}
	}

	var rollouts []*Rollout
	err := Poll(ctx, session, c, limit, (*api.Client).Overview, func(o api.Overview) (string, error) {
		for _, name := range slices.Sorted(maps.Keys(o.Services)) {
			s := o.Services[name]
			rollout := &Rollout{Service: name, Revision: s.Revision, Earlier: true}
			if i := slices.IndexFunc(p.Services, func(s api.RollbackPlan) bool { return s.Service == name }); i >= 0 {
				rollout.Revision, rollout.Earlier = p.Services[i].Left+1, false
			} else {
				rollout.allStable = true
			}

			if s.Project == p.Project && !s.Stopped && !s.Removing && !s.RunOnce {
				rollouts = append(rollouts, rollout)
			}
		}

		return "", nil
	})
	if err != nil {
		return err
	}

	return Revisions(ctx, session, c, rollouts, limit)
}

// recoverySteady is how long a container that was crashing must stay healthy. The cluster calls it crashing for
// longer, which would hold up a rollback that has removed the cause.
const recoverySteady = 10 * time.Second

// crashWatch follows a service that has no rollout to judge it. Its containers may be healthy between two crashes.
type crashWatch map[rowGeneration]time.Time // when each was first seen healthy

func (w crashWatch) isCrashing(s watchedService) (crashing bool) {
	for _, row := range s.rows {
		key := rowGeneration{row.Number, row.Generation}
		if !row.Status || w[key].IsZero() {
			w[key] = time.Now()
		}
		if row.State == api.StateCrashing && !w.isStable(row) {
			crashing = true
		}
	}
	return crashing
}

// isStable reports whether a container that isCrashing has seen is healthy, and not just between two crashes.
func (w crashWatch) isStable(row api.Row) bool {
	hasRecovered := time.Since(w[rowGeneration{row.Number, row.Generation}]) >= recoverySteady
	return row.Status && (row.State != api.StateCrashing || hasRecovered)
}
