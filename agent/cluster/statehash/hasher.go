// Package statehash notices when nodes that have applied the same log have different states or member lists.
//
// Every node hashes its state at the same log indexes, and keeps its newest hashes in memory. The status and
// the notifier collect and compare them, so the result does not depend on a state that may be wrong. The
// package repairs nothing.
package statehash

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"sync"

	"orch/agent/api"
	"orch/fsm"
)

// keptHashes lets the previous comparison stand while only some nodes have the next hash.
const keptHashes = 2

// Hasher hashes the state of this node.
type Hasher struct {
	version string
	wake    chan struct{}

	mu      sync.Mutex
	pending *fsm.State // the newest state to hash, or nil
	digests []digest   // oldest first
}

type digest struct {
	index, term uint64
	sum         [sha256.Size]byte
}

// NewHasher returns the hasher of a node that runs this version of orchd.
func NewHasher(version string) *Hasher {
	return &Hasher{version: version, wake: make(chan struct{}, 1)}
}

// isCompared reports whether the nodes hash the state after an entry. Besides CompareStates, those are the entries
// that change the level or a node: states most likely differ after an upgrade, a join or an outage.
func isCompared(before, after *fsm.State) bool {
	if after.AtLevel() < fsm.IntegrityLevel || after.Applied == before.Applied {
		return false
	}
	if after.ComparedAt != before.ComparedAt || after.Level != before.Level {
		return true
	}
	return slices.ContainsFunc(after.Nodes, func(n fsm.Node) bool { return n.Index == after.Applied })
}

// Applied is called by the apply loop after each entry. It leaves the work to Run.
func (h *Hasher) Applied(before, after *fsm.State) {
	if !isCompared(before, after) {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pending = after
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

// Restored forgets the hashes of a state that a snapshot has replaced.
func (h *Hasher) Restored() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pending, h.digests = nil, nil
}

// Run hashes states until ctx is done. If it falls behind, as during a replay, it skips to the newest.
func (h *Hasher) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-h.wake:
			h.hashPending()
		}
	}
}

func (h *Hasher) hashPending() {
	h.mu.Lock()
	v := h.pending
	h.mu.Unlock()
	if v == nil {
		return
	}
	d := digest{v.Applied, v.Term, v.Digest()}

	h.mu.Lock()
	defer h.mu.Unlock()
	if h.pending != v { // it was superseded, or a snapshot has replaced it
		return
	}
	h.pending = nil
	h.digests = append(h.digests, d)
	h.digests = h.digests[max(0, len(h.digests)-keptHashes):]
}

// Hashes returns the newest hashes, oldest first. They are derived with the cluster's key, so a user who reads one
// cannot test guesses at the state. A node without the key has none.
func (h *Hasher) Hashes(clusterKey []byte) (hashes []api.StateHash) {
	if len(clusterKey) == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.digests {
		keyed, err := hkdf.Key(sha256.New, clusterKey, nil, "orch state hash "+string(d.sum[:]), sha256.Size)
		if err != nil {
			return nil // the key is too short to be a cluster's
		}
		hashes = append(hashes, api.StateHash{
			Version: h.version, Index: d.index, Term: d.term, Hash: hex.EncodeToString(keyed),
		})
	}
	return hashes
}
