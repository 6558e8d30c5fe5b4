package membership

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// The statuses of a member. They are hints: no container is relaunched based on gossip alone.
const (
	Alive   = "alive"
	Suspect = "suspect" // it does not respond to this node's probes, but others may still reach it
	Dead    = "dead"    // no node could reach it, and it did not refute the suspicion
	Left    = "left"    // it left gracefully
)

// pruneAfter is how long a dead or departed node stays in the member table if there is no
// Config.Allow.
const pruneAfter = time.Hour

// Member is one node as this node sees it.
type Member struct {
	ID     string
	Addr   string // its gossip address, as host:port
	Meta   Meta
	Status string    // Alive, Suspect, Dead or Left
	Since  time.Time // when Status last changed
}

// memberTable holds all known nodes, including dead ones. memberlist forgets dead nodes, and the
// values that it returns are not safe to read while it runs.
type memberTable struct {
	mu      sync.Mutex
	nodes   map[string]*memberEntry
	changed chan struct{} // capacity 1
}

type memberEntry struct {
	Member
	leaving bool
	lastAck time.Time // time of the last response to our probe, or of the join
}

func newMemberTable() *memberTable {
	return &memberTable{nodes: map[string]*memberEntry{}, changed: make(chan struct{}, 1)}
}

func (t *memberTable) notifyChanged() {
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

// aliveEvent is the way in which gossip has reported a live node.
type aliveEvent bool

const (
	nodeJoined      aliveEvent = true
	metadataUpdated aliveEvent = false
)

// recordAlive records that a node has joined or has updated its metadata.
func (t *memberTable) recordAlive(id, addr string, meta wireMeta, event aliveEvent, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entry := t.nodes[id]
	if entry == nil {
		entry = &memberEntry{Member: Member{ID: id}}
		t.nodes[id] = entry
	}
	entry.Addr = addr
	entry.Meta = meta.Meta
	entry.leaving = meta.Leaving
	if event == nodeJoined || entry.Status == "" {
		entry.Status = Alive
		entry.Since = now
		entry.lastAck = now
	}
	t.notifyChanged()
}

// recordGone records that memberlist considers a node dead or departed.
func (t *memberTable) recordGone(id string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entry := t.nodes[id]
	if entry == nil {
		return
	}
	entry.Status, entry.Since = Dead, now
	if entry.leaving {
		entry.Status = Left
	}
	t.notifyChanged()
}

// recordAck records a response to a probe.
func (t *memberTable) recordAck(id string, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entry := t.nodes[id]
	if entry == nil {
		return
	}
	entry.lastAck = now
	if entry.Status == Suspect {
		entry.Status, entry.Since = Alive, now
		t.notifyChanged()
	}
}

// markSuspects marks the nodes that have not responded for longer than timeout as suspect.
func (t *memberTable) markSuspects(self string, timeout time.Duration, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, entry := range t.nodes {
		if entry.ID != self && entry.Status == Alive && now.Sub(entry.lastAck) > timeout {
			entry.Status, entry.Since = Suspect, now
			t.notifyChanged()
		}
	}
}

// prune removes dead and departed nodes that are no longer allowed, or that have been gone for
// pruneAfter if there is no Config.Allow. A live node stays even if it is not allowed, because it
// may be allowed again and memberlist announces it only once.
func (t *memberTable) prune(allowed func(Member) (ok, known bool), now time.Time) {
	for _, m := range t.members() {
		if m.Status != Dead && m.Status != Left {
			continue
		}
		if ok, known := allowed(m); ok && (known || now.Sub(m.Since) < pruneAfter) {
			continue
		}
		t.mu.Lock()
		if entry := t.nodes[m.ID]; entry != nil && entry.Since.Equal(m.Since) {
			delete(t.nodes, m.ID)
			t.notifyChanged()
		}
		t.mu.Unlock()
	}
}

// members returns a copy, sorted by ID.
func (t *memberTable) members() []Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make([]Member, 0, len(t.nodes))
	for _, l := range t.nodes {
		all = append(all, l.Member)
	}
	slices.SortFunc(all, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// liveAddrs returns the addresses and the number of the nodes that are alive or suspect.
func (t *memberTable) liveAddrs() (addrs map[string]bool, n int) {
	addrs = map[string]bool{}
	for _, m := range t.members() {
		if m.Status == Alive || m.Status == Suspect {
			addrs[m.Addr] = true
			n++
		}
	}
	return addrs, n
}
