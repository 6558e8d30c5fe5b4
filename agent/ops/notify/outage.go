package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/lib/disk"
	"orch/fsm"
)

const (
	noLeaderKey = "no-leader"
	// leaderRestoredEvent records the end of an outage, under the outage's ID.
	leaderRestoredEvent = "leader-restored"
	// takeOverAfter is how long a node waits for each node with a lower ID to report an outage. It
	// exceeds a pass plus an attempt.
	takeOverAfter = 20 * time.Second
)

// Outage is a time without a leader that is being reported. Raft cannot store it, so the nodes
// copy it from each other and keep it on disk.
type Outage struct {
	ID    string `json:"id"`
	Since int64  `json:"since"` // timestamp, ms
	// Notified lists the targets that have the message, sorted.
	Notified []string `json:"notified,omitempty"`
}

// Peer is what another node knows about the leader.
type Peer struct {
	HasLeader bool
	Outage    Outage
}

// outageTracker belongs to Run, except for current.
type outageTracker struct {
	current atomic.Pointer[Outage]
	// Only one of these is set. They use the monotonic clock, because cluster time may jump in an election.
	lostAt, restoredAt time.Time
	failures           map[string]fsm.DeliveryFailure // by target
}

// Outage returns the outage whose end has not been recorded yet, or the zero value.
func (n *Notifier) Outage() Outage { return *cmp.Or(n.outage.current.Load(), &Outage{}) }

// trackOutage reports a lasting lack of a leader directly, and its end through the next leader.
func (n *Notifier) trackOutage(ctx context.Context, leader string) {
	v, tracker := n.state.View(), &n.outage
	if hasEnded(v, n.Outage()) || !v.Notifications.WantsNotices() {
		n.saveOutage(Outage{})
	}

	if leader == "" {
		tracker.lostAt, tracker.restoredAt = cmp.Or(tracker.lostAt, time.Now()), time.Time{}
		if lasted := time.Since(tracker.lostAt); lasted >= reportAfter && v.Notifications.WantsNotices() {
			n.reportOutage(ctx, v, lasted)
		}
		return
	}

	tracker.lostAt = time.Time{}
	tracker.restoredAt = cmp.Or(tracker.restoredAt, time.Now())
	tracker.failures = nil

	o := n.Outage()
	if o.ID == "" || time.Since(tracker.restoredAt) < resolveAfter(recentOutages(v, n.cfg.Now())+1) {
		return
	}

	// Every node that knows the outage proposes this, and the ID makes it one event.
	if err := n.propose(ctx, fsm.Note{ID: o.ID, What: leaderRestoredEvent, Node: n.cfg.Node,
		Reason: fmt.Sprintf("%s had no leader from %s; now %s is the leader", n.cfg.Node, formatTime(o.Since), leader)}); err != nil {
		n.cfg.Logger.Warn("failed to record that there is a leader again", "reason", err)
		return
	}
	n.saveOutage(Outage{})
}

func hasEnded(v *fsm.State, o Outage) bool {
	return o.ID != "" && slices.ContainsFunc(v.Events, func(e fsm.Event) bool { return e.ID == o.ID })
}

func recentOutages(v *fsm.State, now int64) (count int) {
	for _, e := range v.Events {
		if e.Kind == leaderRestoredEvent && elapsed(e.At, now) < forgetAfter {
			count++
		}
	}
	return count
}

// planOutage merges what the peers know into o, and reports whether it is this node's turn to send.
func planOutage(v *fsm.State, self string, o Outage, peers map[string]Peer, lasted time.Duration, now int64) (_ Outage, send bool) {
	wait, leaderKnown := reportAfter, false
	for id, p := range peers {
		if id < self {
			wait += takeOverAfter
		}

		leaderKnown = leaderKnown || p.HasLeader // then the leader reports this node
		if p.Outage.ID == "" || hasEnded(v, p.Outage) {
			continue
		}

		if o.ID == "" || p.Outage.ID < o.ID {
			o.ID, o.Since = p.Outage.ID, p.Outage.Since
		}
		o = o.withNotified(p.Outage.Notified...)
	}

	send = !leaderKnown && lasted >= wait && lasted < giveUpAfter
	if send && o.ID == "" {
		o.Since = now - lasted.Milliseconds()
		o.ID = fmt.Sprintf("%s-%d", noLeaderKey, o.Since)
	}

	return o, send
}

func (o Outage) withNotified(targets ...string) Outage {
	o.Notified = slices.Compact(slices.Sorted(slices.Values(slices.Concat(o.Notified, targets))))
	return o
}

func (n *Notifier) reportOutage(ctx context.Context, v *fsm.State, lasted time.Duration) {
	peers, now := n.cfg.Peers(ctx, v), n.cfg.Now()
	o, send := planOutage(v, n.cfg.Node, n.Outage(), peers, lasted, now)
	n.saveOutage(o)

	if !send {
		return
	}

	p := Problem{
		Key:     noLeaderKey,
		Summary: fmt.Sprintf("%s has had no leader since %s, and reaches %d of the other nodes", n.cfg.Node, formatTime(o.Since), len(peers)),
		Advice:  "without a leader, requests are served, but nothing is moved, scaled or reported; 'orchctl status' shows the missing nodes",
	}
	if n.cfg.Fenced != nil && n.cfg.Fenced() { // only a leader could report that as a problem of its own
		p.Summary = "the disk of " + n.cfg.Node + " is full or stalled; " + p.Summary
		p.Advice = "free some space ('du -sh volumes/*' in the data directory shows each volume's size); " + p.Advice
	}

	m := message{id: fmt.Sprintf("msg_%.8s_%s", v.ClusterID, o.ID), cluster: v.ClusterID}
	m.notices = []fsm.Notice{newNotice(typeProblem, p, now)}

	due := slices.DeleteFunc(slices.Clone(v.Notifications.Targets), func(t fsm.NotifyTarget) bool {
		return t.Format == fsm.NotifyHeartbeat || slices.Contains(o.Notified, t.Name) || now < n.outage.failures[t.Name].RetryAt
	})

	if n.outage.failures == nil {
		n.outage.failures = map[string]fsm.DeliveryFailure{}
	}

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, t := range due {
		wg.Go(func() {
			err := n.send(ctx, t, m)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				n.saveOutage(n.Outage().withNotified(t.Name))
				return
			}
			n.cfg.Logger.Warn("failed to send a notification", "target", t.Name, "reason", err)
			n.outage.failures[t.Name] = nextFailure(n.outage.failures[t.Name], t.Format, err, n.cfg.Now(), rand.Float64())
		})
	}
	wg.Wait()
}

// saveOutage continues from memory if the disk fails, which may be the cause of the outage.
func (n *Notifier) saveOutage(o Outage) {
	if reflect.DeepEqual(o, n.Outage()) {
		return
	}
	n.outage.current.Store(&o)
	data, err := json.Marshal(o)
	if o.ID == "" {
		err = os.Remove(n.cfg.OutageFile)
	} else if err == nil {
		err = disk.WriteAtomically(n.cfg.OutageFile, data)
	}
	if err != nil {
		n.cfg.Logger.Warn("failed to save the outage; a restart may repeat its notification", "reason", err)
	}
}

func (n *Notifier) loadOutage() {
	var o Outage
	data, err := os.ReadFile(n.cfg.OutageFile)
	if err == nil {
		err = json.Unmarshal(data, &o)
	}
	if err == nil {
		n.outage.current.Store(&o)
	} else if !errors.Is(err, fs.ErrNotExist) {
		n.cfg.Logger.Warn("failed to read the last outage; its end may not be reported", "reason", err)
	}
}
