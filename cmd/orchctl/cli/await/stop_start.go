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
	return AllStopped(ctx, session, c, []string{name}, limit)[name]
}

// AllStopped is Stopped for several services together. It returns the errors by service.
func AllStopped(ctx context.Context, session *cli.Session, c *api.Client, names []string,
	limit time.Duration) map[string]error {
	return pollServices(ctx, session, c, names, limit, func(s watchedService) (string, error) {
		hasPort := func(row api.Row) bool { return row.Port != 0 } // a finished container has none
		if i := slices.IndexFunc(s.rows, hasPort); i >= 0 {
			return describeRow(s.rows[i]), s.checkIntent(wantStopped)
		}
		return "", s.checkIntent(wantStopped)
	})
}

// pollServices waits for several services with one request in each poll. The error of one service does not end the
// wait for the others.
func pollServices(ctx context.Context, session *cli.Session, c *api.Client, names []string, limit time.Duration,
	check func(watchedService) (pending string, err error)) map[string]error {
	failures := map[string]error{}
	waiting := slices.Clone(names)
	deadline, fetch := time.Now().Add(limit), (*api.Client).Overview

	for len(waiting) > 0 {
		var failed, summary string
		reasons := map[string]string{} // by service
		err := PollUntil(ctx, session, c, deadline, limit, fetch, func(o api.Overview) (string, error) {
			var first string
			failed = ""
			for i := 0; i < len(waiting); {
				pending, err := check(watchService(o, waiting[i]))
				if err != nil {
					failed = waiting[i]
					return "", err
				}
				if pending == "" {
					waiting = slices.Delete(waiting, i, i+1)
					continue
				}
				first = cmp.Or(first, pending)
				reasons[waiting[i]] = pending
				i++
			}
			summary = withOthers(first, len(waiting)-1)
			return summary, nil
		})

		unfinished, ok := errors.AsType[unfinishedError](err)
		if ok && unfinished.pending == summary { // and not a node that has stopped responding
			for _, name := range waiting {
				failures[name] = unfinishedError{unfinished.cause, reasons[name]}
			}
			break
		}

		isShared := failed == "" || errors.Is(err, ErrTimedOut) || ctx.Err() != nil
		waiting = slices.DeleteFunc(waiting, func(name string) bool {
			if isShared || name == failed {
				failures[name] = err
			}
			return isShared || name == failed
		})
	}
	return failures
}

// withOthers adds to what one service waits for how many others are waiting.
func withOthers(pending string, others int) string {
	if others <= 0 {
		return pending
	}
	return fmt.Sprintf("%s (and %s)", pending, cli.Plural(others, "more service"))
}

// Started waits until a container of a service has stayed healthy, or until all have completed.
func Started(ctx context.Context, session *cli.Session, c *api.Client, name string, limit time.Duration) (completed bool, err error) {
	starts := Starts{}
	err = starts.Steady(ctx, session, c, []string{name}, limit)[name]
	return starts.Completed(name), err
}

// Starts follows the services that a command has started. Their time of health counts from the first wait on.
type Starts map[string]*startWatch

// Healthy waits until each service has a healthy container, or has completed. It returns the errors by service.
func (s Starts) Healthy(ctx context.Context, session *cli.Session, c *api.Client, names []string,
	limit time.Duration) map[string]error {
	return pollServices(ctx, session, c, names, limit, func(service watchedService) (string, error) {
		return s.watch(service.name).checkFor(service, steadyRule{})
	})
}

// Steady is Healthy, but the container must stay so for appspec.ProvenSteady, or as ApplySteady says.
func (s Starts) Steady(ctx context.Context, session *cli.Session, c *api.Client, names []string,
	limit time.Duration) map[string]error {
	cutoff := time.Now().Add(limit - limit/10)
	return pollServices(ctx, session, c, names, limit, func(service watchedService) (string, error) {
		watch := s.watch(service.name)
		steady := time.Duration(service.cluster.Services[service.name].Steady)
		if steady == 0 || !watch.usesSteady {
			return watch.check(service)
		}
		return watch.checkFor(service, steadyRule{min(steady, appspec.ProvenSteady), steady, cutoff})
	})
}

// ApplySteady makes Steady wait for the rollout.steady that a service sets. The wait is cut short shortly before the
// limit, which would otherwise fail every service with a long rollout.steady.
func (s Starts) ApplySteady(name string) { s.watch(name).usesSteady = true }

// Completed reports whether a wait has ended because all containers of a service have completed.
func (s Starts) Completed(name string) bool { return s.watch(name).completed }

func (s Starts) watch(name string) *startWatch {
	if s[name] == nil {
		s[name] = newStartWatch()
	}
	return s[name]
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

// startWatch follows a service that was started.
type startWatch struct {
	generations  map[int]uint64 // the first one that was seen of each container
	healthySince map[rowGeneration]time.Time
	stuck        stuckTimer
	completed    bool
	usesSteady   bool // see ApplySteady
}

// steadyRule says how long a container must stay healthy: for least in any case, and for wanted until cutoff.
type steadyRule struct {
	least, wanted time.Duration
	cutoff        time.Time
}

func (r steadyRule) timeLeft(healthySince time.Time) time.Duration {
	healthyFor := time.Since(healthySince)
	return max(r.least-healthyFor, min(r.wanted-healthyFor, time.Until(r.cutoff)))
}

type rowGeneration struct {
	number     int
	generation uint64
}

func newStartWatch() *startWatch {
	return &startWatch{generations: map[int]uint64{}, healthySince: map[rowGeneration]time.Time{}}
}

// check is checkFor with the default time.
func (w *startWatch) check(s watchedService) (pending string, err error) {
	return w.checkFor(s, steadyRule{least: appspec.ProvenSteady})
}

// checkFor returns what is pending until one container has been healthy for long enough or all have completed, or why
// that is not to be expected.
func (w *startWatch) checkFor(s watchedService, steady steadyRule) (pending string, err error) {
	if err := s.checkIntent(wantRunning); err != nil {
		return "", err
	}

	scheduled, crashing := 0, 0
	for _, row := range s.rows {
		key := rowGeneration{row.Number, row.Generation}
		if row.Status && row.Phase == fsm.Running {
			w.healthySince[key] = cmp.Or(w.healthySince[key], time.Now())
			left := steady.timeLeft(w.healthySince[key])
			if left <= 0 {
				return "", nil
			}
			pending = fmt.Sprintf("%s/%d must stay healthy for another %s", s.name, row.Number, formatTimeLeft(left))
		} else {
			delete(w.healthySince, key)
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
