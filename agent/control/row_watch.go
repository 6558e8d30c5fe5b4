package control

import (
	"time"

	"orch/agent/control/health"
	"orch/fsm"
)

// rowKey identifies one generation of a row.
type rowKey struct {
	service    string
	number     int
	generation uint64
}

func rowKeyOf(c fsm.Container) rowKey { return rowKey{c.Service, c.Number, c.Generation} }

type serviceKey struct {
	service string
	added   int64 // distinguishes services that had the same name
}

// rowWatch tracks the health checks of one generation.
type rowWatch struct {
	row      fsm.Container
	nodeDown bool
	history  health.History

	next        time.Time // when the next probe is due
	last        time.Time // when the last probe started
	busy        bool      // a probe or second opinion is in flight
	reprobe     bool      // it was suspected while busy
	unavailable bool      // the last probe could not be run
	rateLimit   rateLimit

	round       uint64    // of the probe in flight
	resultRound uint64    // of the latest result
	heldUntil   time.Time // when the hold on its failure expires

	lastServed      int64  // when (ms) a request is last known to have succeeded
	lastFailure     string // the reason, even if it was excused
	ignoredRecorded bool

	serving  sideProbe[health.Serving]
	stuck    sideProbe[bool]
	loopback sideProbe[bool]
	reach    sideProbe[fsm.Reach]

	servingReach servingReach
}

// observation returns the history of the checks, with the results of the side probes.
func (w *rowWatch) observation() health.History {
	h := w.history
	h.Serving = w.serving.latest()
	h.OnLoopback = w.loopback.latest()
	return h
}

// syncWatches starts watching new generations immediately and drops the watches of old ones.
func (h *healthChecker) syncWatches(v *fsm.State, now time.Time) {
	live := make(map[rowKey]bool, len(v.Containers))
	for _, row := range v.Containers {
		if row.Observed != fsm.Running || row.Desired != fsm.Running {
			continue
		}

		k := rowKeyOf(row)
		live[k] = true
		w := h.watches[k]
		if w == nil {
			w = &rowWatch{next: now, history: health.NewHistory(row)}
			h.watches[k] = w
		}

		if n, _ := v.Node(row.Node); isDown(n.Status) != w.nodeDown {
			w.nodeDown, w.next = !w.nodeDown, now // check now whether its containers still respond
		}
		w.row = row
		w.history.NoteRow(row)
	}

	for k := range h.watches {
		if !live[k] {
			delete(h.watches, k)
		}
	}
}
