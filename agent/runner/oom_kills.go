package runner

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	// oomExitWindow is how soon after a kill a container must exit for the kill to be the cause.
	oomExitWindow = 5 * time.Second
	// oomReportDelay leaves time for the report of such an exit.
	oomReportDelay = oomExitWindow + 2*time.Second
	// oomFoldInterval is the least time between two events about one replica or job of a revision.
	oomFoldInterval = 10 * time.Minute
)

type oomSource struct{ service, added, revision, replica string }

// countOOMKill counts an oom event. The count is approximate: with cgroup v1 Docker may report a kill
// several times, and with v2 several kills once.
func (r *Runner) countOOMKill(ctx context.Context, e Event) {
	c := Container{ID: e.ID, Labels: e.Labels}
	source := oomSource{e.Labels[LabelService], e.Labels[LabelServiceAdded], e.Labels[LabelRevision], ReplicaOf(c)}
	seen := r.views.View().Applied // now, or the exit could be reported first
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, reporting := r.oomKills[source]; !reporting {
		r.ops.Go(func() { r.reportOOMKills(ctx, source, rowKeyOf(c).number, seen) })
	}
	r.oomKills[source]++
}

// reportOOMKills records events until the kills have stopped. seen is the index at the first kill.
func (r *Runner) reportOOMKills(ctx context.Context, source oomSource, number int, seen uint64) {
	for wait := oomReportDelay; backoff.Sleep(ctx, wait); {
		r.mu.Lock()
		count := r.oomKills[source]
		r.oomKills[source] = 0
		if count == 0 {
			delete(r.oomKills, source)
			r.mu.Unlock()
			return
		}
		r.mu.Unlock()

		v := r.views.View()
		exitReported := slices.ContainsFunc(v.Events, func(e fsm.Event) bool {
			sameRow := e.Service == source.service && e.Number == number
			return e.Index > seen && sameRow && isOOMExit(e)
		})

		sv, exists := v.Service(source.service)
		recreated := source.added != "" && source.added != fmt.Sprint(sv.Added) // another service has its name now
		removed := !exists || recreated
		wait, seen = oomReportDelay, v.Applied

		if exitReported || removed || v.AtLevel() < fsm.DeploymentLevel {
			continue
		}

		note := fsm.Note{What: fsm.EventOOMKilled, Service: source.service, Number: number, Node: r.cfg.Node,
			ID: fmt.Sprintf("oom-%x", rand.Uint64()), Code: fsm.CauseOutOfMemory}
		note.Reason = fmt.Sprintf("%s: the kernel killed a process of %s/%s",
			fsm.ReasonOutOfMemory, source.service, cmp.Or(source.replica, "(one-off)"))
		wait = oomFoldInterval

		if count > 1 {
			note.Reason += fmt.Sprintf(", about %d times", count)
		}

		for r.proposeNote(ctx, note) != nil && backoff.Sleep(ctx, maxRetryDelay) { // until there is a leader
		}
	}
}

// isOOMExit reports whether an event is about a container's exit for lack of memory.
func isOOMExit(e fsm.Event) bool {
	return e.Kind != fsm.EventOOMKilled && e.Cause().Code == fsm.CauseOutOfMemory
}

func (r *Runner) proposeNote(ctx context.Context, note fsm.Note) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := r.proposer.Propose(ctx, note)
	return err
}
