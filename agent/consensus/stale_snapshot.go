package consensus

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// hashicorp/raft v1.7.3 installs a snapshot even if the node has its last entry, against rule 6 of InstallSnapshot.
// The state then goes back in time, and the node forgets for good the membership changes in its later entries. Such a
// snapshot arrives when a member is removed and added again: the old replication tries once more after its backoff.

// startForwarding passes the peers' requests on to Raft, except for stale snapshots.
func (n *Node) startForwarding() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { n.forwardRequests(ctx) })

	return func() {
		cancel()
		wg.Wait()
	}
}

func (n *Node) forwardRequests(ctx context.Context) {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-n.trans.NetworkTransport.Consumer():
		case <-ctx.Done():
			return
		}

		if n.skipStaleSnapshot(rpc) {
			continue
		}

		select {
		case n.trans.requests <- rpc:
		case <-ctx.Done():
			return
		}
	}
}

// skipStaleSnapshot acknowledges a snapshot of entries that this node has, and reports whether rpc was one.
func (n *Node) skipStaleSnapshot(rpc raft.RPC) bool {
	req, isSnapshot := rpc.Command.(*raft.InstallSnapshotRequest)
	if !isSnapshot || !n.hasEntry(req.LastLogIndex, req.LastLogTerm) {
		return false
	}

	n.log.Info("skipped a snapshot of entries that this node has", "index", req.LastLogIndex)

	_, err := io.Copy(io.Discard, rpc.Reader) // the next request follows on this connection
	term := n.raft.Load().CurrentTerm()
	rpc.Respond(&raft.InstallSnapshotResponse{Term: term, Success: req.Term >= term}, err)
	return true
}

// hasEntry reports whether the log has an entry, or has been compacted past it.
func (n *Node) hasEntry(index, term uint64) bool {
	n.storesMu.RLock()
	defer n.storesMu.RUnlock()

	var entry raft.Log
	err := n.rawStore.GetLog(index, &entry)
	if errors.Is(err, raft.ErrLogNotFound) {
		r := n.raft.Load()
		return r.State() != raft.Shutdown && index <= r.AppliedIndex() // a stopped instance may predate a reset
	}
	return err == nil && entry.Term == term
}
