package agent

import (
	"log/slog"
	"time"

	"orch/fsm"
)

// newStoppedMember is a node that is not run, with a table, and without containers, keys and a log.
func newStoppedMember(c Config, store *fsm.Store) *Node {
	log := slog.New(slog.DiscardHandler)
	n := &Node{cfg: c, log: log, clock: newClock(time.Now())}
	n.rejections = NewRejections(log, time.Now)
	n.identity = NewIdentityStore(nil, store.Poke)
	n.Views = &Views{Self: c.NodeID, identity: n.identity, Store: store}
	n.auth = NewManager(c.NodeID, nil, n.View, log)
	n.wireMembers()
	return n
}
