package consensus

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// hashicorp/raft v1.7.3 acts on a request for entries that the node has already applied. It installs an old snapshot,
// against rule 6 of InstallSnapshot. It stores old entries that a snapshot has replaced, and deletes the later ones if
// it finds a conflict. The node then goes back to an old member list, and keeps that list for good.
//
// Such a request arrives if the network delays it, or if a member is removed and added again: the old replication
// tries once more after its backoff. So Raft never gets to see what the node has applied.

var errRaftStopped = errors.New("raft is restarting on this node")

// startForwarding passes the peers' requests on to Raft, without their stale parts.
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
		select {
		case rpc := <-n.trans.NetworkTransport.Consumer():
			n.contact.record(rpc, n.cfg.Timings.Heartbeat)
			n.forward(ctx, rpc)
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) forward(ctx context.Context, rpc raft.RPC) {
	if !changesLog(rpc) {
		n.deliver(ctx, rpc)
		return
	}

	// Raft takes one request at a time, and rejects an empty one without any effect. Once it has taken that, it
	// has finished the earlier requests, and the log is what this request will meet.
	n.deliver(ctx, raft.RPC{RespChan: make(chan raft.RPCResponse, 1)})
	r := n.raft.Load()
	if r.State() == raft.Shutdown { // its indexes may predate a reset
		respond(rpc, nil, errRaftStopped)
		return
	}

	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		dropAppliedEntries(req, r.AppliedIndex())
	case *raft.InstallSnapshotRequest:
		if req.LastLogIndex <= r.AppliedIndex() || n.hasEntry(req.LastLogIndex, req.LastLogTerm) {
			n.log.Info("skipped a snapshot of entries that this node has", "index", req.LastLogIndex)
			term := r.CurrentTerm()
			respond(rpc, &raft.InstallSnapshotResponse{Term: term, Success: req.Term >= term}, nil)
			return
		}
	}
	n.deliver(ctx, rpc)
}

func changesLog(rpc raft.RPC) bool {
	if req, isAppend := rpc.Command.(*raft.AppendEntriesRequest); isAppend {
		return len(req.Entries) > 0
	}
	_, isSnapshot := rpc.Command.(*raft.InstallSnapshotRequest)
	return isSnapshot
}

// deliver returns when Raft has taken the request, or ctx is done.
func (n *Node) deliver(ctx context.Context, rpc raft.RPC) {
	select {
	case n.trans.requests <- rpc:
	case <-ctx.Done():
	}
}

// respond answers a request in Raft's place.
func respond(rpc raft.RPC, response any, err error) {
	if rpc.Reader != nil { // the next request follows the snapshot on this connection
		_, readErr := io.Copy(io.Discard, rpc.Reader)
		err = errors.Join(err, readErr)
	}
	rpc.Respond(response, err)
}

// dropAppliedEntries removes the entries up to applied from a request. Applied entries are committed, so every leader
// has the same ones. If no entry remains, the request becomes a heartbeat, whose success acknowledges them.
func dropAppliedEntries(req *raft.AppendEntriesRequest, applied uint64) {
	for len(req.Entries) > 0 && req.Entries[0].Index <= applied {
		req.PrevLogEntry, req.PrevLogTerm = req.Entries[0].Index, req.Entries[0].Term
		req.Entries = req.Entries[1:]
	}
	if len(req.Entries) == 0 {
		req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex = 0, 0, 0
	}
}

// hasEntry reports whether the log has an entry.
func (n *Node) hasEntry(index, term uint64) bool {
	n.storesMu.RLock()
	defer n.storesMu.RUnlock()

	var entry raft.Log
	return n.rawStore.GetLog(index, &entry) == nil && entry.Term == term
}
