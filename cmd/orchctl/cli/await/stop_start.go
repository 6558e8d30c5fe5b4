package await

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Stopped waits until all containers of a service have stopped.
func Stopped(ctx context.Context, session *cli.Session, c *api.Client, name string, limit time.Duration) error {
	return Poll(ctx, session, c, limit, (*api.Client).Overview, func(o api.Overview) (string, error) {
		s := watchService(o, name)
		if i := slices.IndexFunc(s.rows, func(row api.Row) bool { return row.Port != 0 }); i >= 0 { // finished ones have no port
			return describeRow(s.rows[i]), s.checkIntent(wantStopped)
		}
		return "", s.checkIntent(wantStopped)
	})
}

// Started waits until a container of a service has stayed healthy, or until all have completed.
func Started(ctx context.Context, session *cli.Session, c *api.Client, name string, limit time.Duration) (completed bool, err error) {
	watch := newStartWatch()
	err = Poll(ctx, session, c, limit, (*api.Client).Overview, func(o api.Overview) (string, error) {
		return watch.check(watchService(o, name))
	})
	return watch.completed, err
}

// Resumed is Started for a service that was paused for a volume, which is now on node.
func Resumed(ctx context.Context, session *cli.Session, c *api.Client, name, node string, limit time.Duration) error {
	watch, pending := newStartWatch(), "the node has not responded"
	err := Poll(ctx, session, c, limit, (*api.Client).Overview, func(o api.Overview) (_ string, err error) {
		s := watchService(o, name)
		if settings := o.Services[name]; settings.Stopped || settings.RunOnce || len(s.rows) == 0 { // it is not meant to keep running
			return "", nil
		}
		s.rows = slices.DeleteFunc(s.rows, func(row api.Row) bool { return row.Port != 0 && row.Node != node })
		pending, err = watch.check(s)
		return pending, err
	})
	if errors.Is(err, ErrTimedOut) { // the limit may be shorter than --wait
		return fmt.Errorf("timed out after %s (%s); see 'orchctl logs %s'", appspec.FormatDuration(limit), pending,
			name)
	}
	return err
}

// maxStartRestarts is how often a container may be restarted before start gives up. With the
// backoff, that leaves a service most of a minute for a database that starts with it.
const maxStartRestarts = 6

// StartSteady is how long a container must stay healthy before start succeeds. One without a health
// check is healthy as soon as it runs, even if it is about to exit.
const StartSteady = 2 * time.Second

// startWatch follows a service that was started.
type startWatch struct {
	generations  map[int]uint64 // the first one that was seen of each container
	healthySince map[rowGeneration]time.Time
	stuck        stuckTimer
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
	if err := s.checkIntent(wantRunning); err != nil {
		return "", err
	}

	scheduled, crashing := 0, 0
	for _, row := range s.rows {
		if row.Status && row.Phase == fsm.Running {
			key := rowGeneration{row.Number, row.Generation}
			w.healthySince[key] = cmp.Or(w.healthySince[key], time.Now())
			if time.Since(w.healthySince[key]) >= StartSteady {
				return "", nil
			}
			pending = fmt.Sprintf("%s/%d must stay healthy for %s", s.name, row.Number, StartSteady)
		}

		if row.Port == 0 {
			continue
		}

		w.generations[row.Number] = min(row.Generation, cmp.Or(w.generations[row.Number], row.Generation))
		scheduled++
		if row.Generation-w.generations[row.Number] >= maxStartRestarts {
			crashing++
		}
	}

	failed := slices.IndexFunc(s.rows, func(row api.Row) bool { return row.Phase == api.PhaseFailed })
	impaired := s.cluster.Status.Impaired
	if s.status.Blocked != "" { // a preview has no impairments
		impaired = []api.Impairment{{What: "dependency", Subject: s.name, Reason: s.name + " is " + s.status.Blocked}}
	}

	blocked := slices.IndexFunc(impaired, func(i api.Impairment) bool { return i.What == "dependency" && i.Subject == s.name })
	isStuck := w.stuck.expired(s.stuckReason() != "")
	switch {
	case pending != "":
		return pending, nil
	case isStuck:
		return "", fmt.Errorf("%s; the cluster starts it once that is solved", s.stuckReason())
	case scheduled > 0 && crashing == scheduled:
		return "", fmt.Errorf("it keeps crashing, and is still being restarted (%s); see 'orchctl logs %s --previous'", s.progress(), s.name)
	case scheduled == 0 && blocked >= 0 && !slices.ContainsFunc(s.rows, func(row api.Row) bool {
		// A container that waits for something else is one of the last good version.
		return row.Phase == fsm.Pending && row.Code != fsm.CauseDependency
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
