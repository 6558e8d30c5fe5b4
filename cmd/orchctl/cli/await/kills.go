package await

import (
	"context"
	"encoding/json"
	"slices"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// warnOfKills names the containers that the rollouts had to kill, with one line for each service. If the events cannot
// be read, the rollouts' results stand.
func warnOfKills(ctx context.Context, session *cli.Session, c *api.Client, watches []*Rollout) {
	if !slices.ContainsFunc(watches, (*Rollout).mayHaveStoppedContainers) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, session.Timeout)
	defer cancel()

	kills := map[*Rollout][]api.Event{}
	_ = c.Events(ctx, false, 0, &cli.LineWriter{Each: func(line []byte) error {
		var e api.Event
		if json.Unmarshal(line, &e) != nil || e.Code != fsm.CauseKilled {
			return nil
		}

		if i := slices.IndexFunc(watches, func(w *Rollout) bool { return w.includes(e) }); i >= 0 {
			kills[watches[i]] = append(kills[watches[i]], e)
		}
		return nil
	}})

	for _, w := range watches {
		events := kills[w]
		if len(events) == 1 {
			cli.PrintLine(session.Stderr, "warning: %s/%d was %s", w.Service, events[0].Number, events[0].Reason)
		} else if len(events) > 1 {
			cli.PrintLine(session.Stderr, "warning: %d containers of %s were each %s",
				len(events), w.Service, events[0].Reason)
		}
	}
}

func (w *Rollout) mayHaveStoppedContainers() bool {
	return w.Revision > 1 && (w.rolling || !w.Earlier)
}

// includes reports whether an event happened to the rollout's service after its revision was created.
func (w *Rollout) includes(e api.Event) bool {
	i := slices.IndexFunc(w.history, func(r api.RevisionInfo) bool { return r.Revision == w.Revision })
	return e.Service == w.Service && w.mayHaveStoppedContainers() && i >= 0 && !e.At.Before(w.history[i].At)
}
