package consensus

import (
	"io"

	"github.com/hashicorp/raft"
)

// hashicorp/raft v1.7.3 installs a snapshot even if the node has applied later entries. The state then goes back in
// time, and the node forgets for good the membership changes in those entries. Such a snapshot arrives when a member
// is removed and added again, because the replication to the removed member makes a last attempt after its backoff.

// forwardRequests passes the peers' requests on to Raft, except for stale snapshots.
func (n *Node) forwardRequests() {
	for {
		var rpc raft.RPC
		select {
		case rpc = <-n.trans.NetworkTransport.Consumer():
		case <-n.closed:
			return
		}

		if n.skipStaleSnapshot(rpc) {
			continue
		}

		select {
		case n.trans.requests <- rpc:
		case <-n.closed:
			return
		}
	}
}

// skipStaleSnapshot acknowledges a snapshot of entries that this node has, and reports whether rpc was one.
func (n *Node) skipStaleSnapshot(rpc raft.RPC) bool {
	r := n.raft.Load()
	req, isSnapshot := rpc.Command.(*raft.InstallSnapshotRequest)
	if !isSnapshot || req.LastLogIndex >= r.AppliedIndex() {
		return false
	}

	n.log.Info("skipped a snapshot that is older than the state", "index", req.LastLogIndex, "applied", r.AppliedIndex())

	_, err := io.Copy(io.Discard, rpc.Reader) // the next request follows on this connection
	term := r.CurrentTerm()
	rpc.Respond(&raft.InstallSnapshotResponse{Term: term, Success: req.Term >= term}, err)
	return true
}
