package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/datadir"
)

// A process at a new address that has met its living original is a clone. It records that, and stays out of the
// cluster until 'orchctl join': it does not gossip, register, request votes or call the leader. Otherwise it would
// take the original's place, with older data, as soon as that restarts.

const (
	// CloneImpairment is the kind of impairment that names a clone.
	CloneImpairment = "clone"
	// cloneLifetime is how long a clone is reported after its last query. It sends one in each pass.
	cloneLifetime = 10 * time.Second
)

// cloneSighting is the last query of a clone of a node.
type cloneSighting struct {
	addr string
	at   time.Time
}

// duplicateError means that another process runs as this node.
type duplicateError struct {
	id, addr   string
	isOriginal bool // one runs at the recorded address
}

func (e *duplicateError) Error() string {
	return fmt.Sprintf("node %s also runs at %s: one of the machines is a clone; switch it off", e.id, e.addr)
}

func cloneRefusal(id string) error {
	return fmt.Errorf("%w: a clone of node %s stays out of the cluster: "+
		"to use it, switch the original off and run 'orchctl join MEMBER-ADDRESS' on the clone", api.ErrBadRequest, id)
}

// isAtRecordedAddress reports whether the state has this process's address.
func (v localView) isAtRecordedAddress() bool {
	recorded, _ := v.recorded(v.self.ID)
	return recorded.APIAddr == v.self.APIAddr
}

// rememberAddress notes where the node runs. An original that a clone has replaced then knows that it has not moved.
func (l *Locator) rememberAddress(v localView) {
	id := l.identity.Get()
	if id.ClusterID == "" || !v.isAtRecordedAddress() {
		return
	}
	if id.RegisteredAddr != v.self.APIAddr || id.Clone {
		l.updateIdentity(func(id *datadir.Identity) { id.RegisteredAddr, id.Clone = v.self.APIAddr, false })
	}
}

// recordIfClone is for a process that has met another with its ID. It reports whether this process is the clone.
func (l *Locator) recordIfClone() bool {
	id := l.identity.Get()
	if id.Clone {
		return true
	}

	v, err := l.observe()
	if err != nil || v.isAtRecordedAddress() || id.RegisteredAddr == v.self.APIAddr {
		return false
	}
	if len(v.nodes) < 2 { // there is no place to take, and no member to join
		return false
	}

	l.updateIdentity(func(id *datadir.Identity) { id.Clone = true })
	l.log.Error("this node also runs on another machine", "reason", cloneRefusal(v.self.ID))
	return true
}

// updateIdentity applies the change even on a full disk, because a clone must stay out then too.
func (l *Locator) updateIdentity(change func(*datadir.Identity)) {
	if err := l.identity.Update(change); err != nil {
		l.log.Warn("failed to save this node's identity", "reason", err)
		l.identity.UpdateInMemory(change)
	}
}

// admitClone lets a clone act as the node, unless the original still responds.
func (l *Locator) admitClone(ctx context.Context) error {
	if !l.identity.Get().Clone {
		return nil
	}

	v, err := l.observe()
	if err != nil {
		return err
	}
	if _, err := l.search(ctx, v); err != nil {
		return fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}
	if err := ctx.Err(); err != nil { // the original had no time to respond
		return err
	}

	return l.identity.Update(func(id *datadir.Identity) { id.Clone = false })
}

func (l *Locator) noteClone(id, addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clones[id] = cloneSighting{addr, time.Now()}
}

// Impairments reports the clones that are running, which may include this process.
func (l *Locator) Impairments() (out []api.Impairment) {
	l.mu.Lock()
	maps.DeleteFunc(l.clones, func(_ string, c cloneSighting) bool { return time.Since(c.at) > cloneLifetime })
	clones := maps.Clone(l.clones)
	l.mu.Unlock()

	if len(clones) == 0 {
		return nil
	}

	v, _ := l.observe() // an error concerns only the Raft members
	for _, id := range slices.Sorted(maps.Keys(clones)) {
		original, ok := v.recorded(id)
		if !ok || original.APIAddr == clones[id].addr {
			continue
		}

		out = append(out, api.Impairment{
			What: CloneImpairment, Subject: id,
			Reason: fmt.Sprintf("node %s at %s has a clone at %s", id, original.APIAddr, clones[id].addr),
			Meaning: "the clone stays out of the cluster; switch it off, " +
				"or switch the original off and run 'orchctl join MEMBER-ADDRESS' on the clone",
		})
	}
	return out
}
