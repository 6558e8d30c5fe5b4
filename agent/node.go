package agent

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"orch/agent/backup"
	"orch/agent/consensus"
	"orch/agent/control"
	"orch/agent/inside"
	"orch/agent/signpost"
	"orch/agent/worker"
	"orch/fsm"
	"orch/proxy"
)

// Node is one running orchd: it makes every room, gives each what it needs of the others,
// starts and stops them. What others and people ask of it is answered by the rooms that it
// embeds.
type Node struct {
	*views
	*proposals
	*ballot
	*entrance
	*admission
	*exit
	*keyring
	*recovery
	*condition
	*output
	*hands
	*breaker
	*archives
	*probes
	*stock
	*certificates

	cfg   Config
	log   *slog.Logger
	clock *clock
	trust *trust
	seat  *seat
	moved *moved

	raft      *consensus.Node
	stable    time.Duration // of the profile: how long a new member keeps up before it votes
	peers     *peers
	relay     *relay
	gossip    *gossip
	guard     *guard
	https     *https
	names     *inside.Names // nil where containers do not find services by name
	control   *control.Control
	worker    *worker.Worker
	volumes   *nodeVolumes
	loads     *load
	proxy     *proxy.Proxy
	suspects  *suspects
	refusals  *refusals
	before    *forerunner // the orchd that this one has relieved, or nil
	successor *successor
	backups   *backup.Schedule // nil where no place for snapshot files is configured
	name      *signpost.Keeper // nil where the cluster keeps no name

	// leaving ends the node's run after it has left the cluster.
	leaving context.CancelCauseFunc
	// life ends when this node is to stop: for work that outlives the request for it.
	life context.Context
}

// errLeft ends Run without an error: the node has left its cluster.
var errLeft = errors.New("this node has left its cluster")

// machine is the replicated state as consensus drives it: the store, and the
// clock that follows the stamps.
type machine struct {
	*fsm.Store
	clock *clock
	// Where the log ended at the start: entries up to there are of an earlier life. A node that is
	// restarted beside its leader sees no new term, and one whose log is cut back no new index.
	lastTerm, lastIndex atomic.Uint64
}

func (m *machine) Apply(index, term uint64, data []byte) any {
	result := m.Store.Apply(index, term, data)
	m.clock.observe(m.View().Stamp, term > m.lastTerm.Load() || index > m.lastIndex.Load(), time.Now())
	return result
}

// row is this node as the table shows it; key is the digest of its public key.
func (c Config) row(key string) fsm.Node {
	return fsm.Node{ID: c.NodeID, Addr: c.Addr, APIAddr: c.APIAddr, RaftAddr: c.RaftAddr, GossipAddr: c.GossipAddr, ProxyAddr: c.ProxyAddr, Version: c.Version, Key: key}
}
