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
	*Views
	*Proposer
	*Quorum
	*Joiner
	*Admitter
	*Leaver
	*Keyring
	*Recoverer
	*statusReporter
	*logService
	*execService
	*faultInjector
	*snapshotService
	*probeService
	*imageService
	*certificateService

	cfg      Config
	log      *slog.Logger
	clock    *Clock
	auth     *Manager
	identity *IdentityStore
	restarts *localRestarts

	raft              *consensus.Node
	stabilizationTime time.Duration // of the profile: how long a new member keeps up before it votes
	peers             *Peers
	relay             *stateRelay
	gossip            *Gossip
	firewall          *firewallSync
	https             *httpsListener
	discovery         *inside.Names // nil where containers do not find services by name
	control           *control.Control
	worker            *worker.Worker
	volumes           *nodeVolumes
	sampler           *loadSampler
	proxy             *proxy.Proxy
	suspects          *suspectReporter
	rejections        *Rejections
	predecessor       *Predecessor // the orchd that this one has relieved, or nil
	successor         *Successor
	backups           *backup.Schedule // nil where no place for snapshot files is configured
	failover          *signpost.Keeper // nil where the cluster keeps no name

	// stop ends the node's run after it has left the cluster.
	stop context.CancelCauseFunc
	// ctx ends when this node is to stop: for work that outlives the request for it.
	ctx context.Context
}

// ErrLeft ends Run without an error: the node has left its cluster.
var ErrLeft = errors.New("this node has left its cluster")

// stateMachine is the replicated state as consensus drives it: the store, and the
// clock that follows the stamps.
type stateMachine struct {
	*fsm.Store
	clock *Clock
	// Where the log ended at the start: entries up to there are of an earlier life. A node that is
	// restarted beside its leader sees no new term, and one whose log is cut back no new index.
	lastTerm, lastIndex atomic.Uint64
}

func (m *stateMachine) Apply(index, term uint64, data []byte) any {
	result := m.Store.Apply(index, term, data)
	m.clock.observe(m.View().Stamp, term > m.lastTerm.Load() || index > m.lastIndex.Load(), time.Now())
	return result
}

// nodeRecord is this node as the table shows it; key is the digest of its public key.
func (c Config) nodeRecord(key string) fsm.Node {
	return fsm.Node{ID: c.NodeID, Addr: c.Addr, APIAddr: c.APIAddr, RaftAddr: c.RaftAddr, GossipAddr: c.GossipAddr, ProxyAddr: c.ProxyAddr, Version: c.Version, Key: key}
}
