// Package consensus replicates a log of commands across the nodes of a cluster, using
// hashicorp/raft and raft-boltdb, and applies it to a StateMachine.
//
// It owns raft.db, the snapshots in its directory and the Raft connections, and reports which node
// is the leader. It guarantees that a command that Propose reports as applied is on the disks of a
// majority, and that a command rejected with a definite error is never applied. A full, slow or
// failing disk takes the node out of Raft but never crashes the process. All methods are safe for
// concurrent use.
//
// The package never bootstraps a cluster on its own, does not decide which nodes are members, and
// does not interpret commands.
package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/prometheus/client_golang/prometheus"
)

const (
	// MaxCommand is the maximum size of a command. At 64 KiB, a full append message of
	// maxAppendEntries entries stays within 32 MiB.
	MaxCommand = 64 << 10
	// maxAppendEntries is how many entries share one message and one fsync. With this value, 256
	// concurrent proposers reached 27,000 commands a second on two cores.
	maxAppendEntries = 512
	// logCacheSize is how many entries stay in memory for followers that are slightly behind.
	logCacheSize = 1024
	// closeDrainTimeout limits how long Close waits for proposals in flight.
	closeDrainTimeout = 2 * time.Second
)

// Config configures a Node.
type Config struct {
	ID      string  // permanent ID of this node
	Addr    string  // host:port to listen on and advertise
	Layer   Layer   // connections between nodes, with mutual TLS; nil means plain TCP on Addr, for loopback only
	Dir     string  // directory for raft.db and snapshots, used only by this node
	Timings Timings // from Profile
	// StallLimit overrides Timings.Stall: a disk write that takes longer fences the node.
	StallLimit time.Duration
	Logger     *slog.Logger
	Registry   prometheus.Registerer // nil disables metrics
	// VerifyCommand, if set, lets Open find a damaged command before the node votes or serves.
	// Raft itself replays the log only once a leader has reached the node.
	VerifyCommand func(command []byte) error

	wrapDisk func(diskStore) diskStore // lets tests inject disk faults
}

// Node is the local member of a Raft cluster.
type Node struct {
	cfg      Config
	log      *slog.Logger
	raftLog  *raftLogger
	fsm      *fsmAdapter
	bolt     *raftboltdb.BoltStore
	rawStore diskStore // bolt, or the tests' wrapper around it
	logs     raft.LogStore
	stable   raft.StableStore
	snaps    *snapshotStore
	gate     *connGate
	fence    *fence
	latency  *diskLatency
	trans    transport
	commits  commitNotifier
	metrics  *nodeMetrics

	raft      atomic.Pointer[raftInstance]
	inflight  inflightRequests
	overrides addressOverrides

	memberChanges memberChanges
	contact       leaderContact

	movedCandidateAllowed atomic.Bool

	leadership chan bool // capacity 1; holds the latest value
	leading    atomic.Bool
	monitor    monitorState
	jobs       chan monitorJob
	storesMu   sync.RWMutex // held while ResetLog replaces the stores

	closeOnce      sync.Once
	closeErr       error
	stopMonitor    context.CancelFunc
	monitorDone    chan struct{}
	stopForwarding func()
	closed         chan struct{} // closed when all of the node's goroutines have exited
}

// Open verifies the data directory, restores the state and starts Raft. If the directory is damaged
// or in use, Open leaves it untouched and returns ErrCorrupt or ErrInUse with the name of the file.
func Open(cfg Config, m StateMachine) (_ *Node, err error) {
	cfg.StallLimit = cmp.Or(cfg.StallLimit, cfg.Timings.Stall)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.ID == "" || cfg.Dir == "" || cfg.StallLimit <= 0 || cfg.Timings.RPC <= 0 {
		return nil, errors.New("open raft: ID, Dir and Timings are required; get Timings from Profile")
	}

	n := &Node{
		cfg: cfg, log: cfg.Logger.With("node", cfg.ID), fsm: &fsmAdapter{StateMachine: m},
		latency: &diskLatency{}, leadership: make(chan bool, 1), monitorDone: make(chan struct{}), closed: make(chan struct{}),
		jobs: make(chan monitorJob),
	}
	n.inflight.init()
	n.raftLog = newRaftLogger(n.log)

	if err := n.openDataDir(); err != nil {
		return nil, fmt.Errorf("open raft store: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.bolt.Close())
		}
	}()

	layer := cfg.Layer
	if layer == nil {
		if layer, err = listenPlain(cfg.Addr); err != nil {
			return nil, err
		}
	}

	n.rawStore = n.bolt
	if cfg.wrapDisk != nil {
		n.rawStore = cfg.wrapDisk(n.bolt)
	}

	n.gate = newConnGate(layer)
	n.fence = newFence(cfg.StallLimit, n.gate, n.log)
	if err := n.wrapStores(); err != nil {
		return nil, errors.Join(err, n.gate.Close())
	}

	n.trans = transport{commits: &n.commits, commitIndex: n.commitIndexInTerm, NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: n.gate, MaxPool: poolSize, Timeout: cfg.Timings.RPC, Logger: n.raftLog.named("transport"),
		MaxRPCsInFlight: 1, // no pipelining: it can deadlock (hashicorp/raft#612)
	}), overrides: &n.overrides, requests: make(chan raft.RPC), mayRequestVotes: n.mayRequestVotes}

	if err := n.start(); err != nil {
		return nil, errors.Join(err, n.trans.NetworkTransport.Close())
	}

	n.latency.probe(n.rawStore)
	n.metrics = newMetrics(n)

	ctx, cancel := context.WithCancel(context.Background())
	n.stopMonitor = cancel
	go n.runMonitor(ctx)
	n.stopForwarding = n.startForwarding()
	return n, nil
}

// openDataDir verifies everything before it opens anything for writing.
func (n *Node) openDataDir() error {
	if err := os.MkdirAll(n.cfg.Dir, 0o700); err != nil {
		return err
	}

	snap, err := verifySnapshots(n.cfg.Dir)
	if err != nil {
		return err
	}

	path := filepath.Join(n.cfg.Dir, dbFile)
	switch _, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist) && snap != nil:
		return corruptError(path, "the file is missing, but snapshot %s exists", snap.ID)
	case errors.Is(err, fs.ErrNotExist):
		if err := createDB(n.cfg.Dir); err != nil {
			return err
		}
	case err != nil:
		return err
	}

	live, err := verifyDB(n.cfg.Dir, snap, n.cfg.VerifyCommand)
	if err != nil {
		return err
	}

	if snap != nil {
		if err := restoreInto(n.fsm, n.cfg.Dir, snap); err != nil {
			return err
		}
	}

	if needsCompaction(n.cfg.Dir, live) {
		if err := compactDB(n.cfg.Dir); err != nil {
			n.log.Warn("failed to compact raft.db", "reason", err)
		}
	}

	if n.bolt, err = openDB(n.cfg.Dir); err != nil {
		return err
	}

	if n.snaps, err = openSnapshots(n.cfg.Dir, n.raftLog); err == nil {
		_, err = dropConflict(n.bolt, snap)
	}
	if err != nil {
		return errors.Join(err, n.bolt.Close())
	}

	return nil
}

// commitIndexInTerm returns the commit index, or 0 if term is no longer the current term. The term
// is read last: an index from a later term comes from another leader and says nothing about the
// entries that this one has sent.
func (n *Node) commitIndexInTerm(term uint64) uint64 {
	r := n.raft.Load()
	if r == nil {
		return 0
	}
	index := r.CommitIndex()
	if r.CurrentTerm() != term {
		return 0
	}
	return index
}

// wrapStores adds the fence, latency tracking and the log cache to the raw store.
func (n *Node) wrapStores() error {
	n.stable = &stableStore{diskStore: n.rawStore, fence: n.fence}
	store := &logStore{diskStore: n.rawStore, fence: n.fence, latency: n.latency, snapshotTerm: n.snapshotTerm}
	cache, err := raft.NewLogCache(logCacheSize, store)
	if err != nil {
		return fmt.Errorf("open raft store: %w", err)
	}
	n.logs = copyingCache{cache}
	return nil
}

// snapshotTerm returns the term of the entry at index if the latest snapshot ends with that entry
// and has been applied. It returns false on a leader, which must send the snapshot to a follower
// that lacks the entry.
func (n *Node) snapshotTerm(index uint64) (term uint64, ok bool) {
	r := n.raft.Load()
	if r == nil || r.State() == raft.Leader || r.AppliedIndex() < index {
		return 0, false
	}
	snap, err := n.snaps.newest()
	if err != nil || snap == nil || snap.Index != index {
		return 0, false
	}
	return snap.Term, true
}

// start starts Raft on the stores. The state machine must already hold the latest snapshot.
func (n *Node) start() error {
	n.memberChanges.latest.Store(0)
	logs, snaps := watchedLogs{n.logs, &n.memberChanges}, watchedSnapshots{n.snaps, &n.memberChanges}
	r, err := raft.NewRaft(n.raftConfig(), n.fsm, logs, n.stable, snaps, n.trans)
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.raft.Store(&raftInstance{Raft: r, stopped: make(chan struct{}), startIndex: r.LastIndex()})
	n.monitor.observe(r)
	return nil
}

func (n *Node) raftConfig() *raft.Config {
	t := n.cfg.Timings
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.cfg.ID)
	c.HeartbeatTimeout = t.Heartbeat
	c.ElectionTimeout = t.Election
	c.LeaderLeaseTimeout = t.LeaderLease
	c.CommitTimeout = t.Commit
	c.SnapshotInterval = t.SnapshotInterval
	c.SnapshotThreshold = t.SnapshotThreshold
	c.TrailingLogs = t.TrailingLogs
	c.MaxAppendEntries, c.BatchApplyCh = maxAppendEntries, true

	// A removed node must keep serving and report its removal. It becomes a follower that is in no
	// configuration and starts no election.
	c.ShutdownOnRemove = false
	c.NoSnapshotRestoreOnStart = true // openDataDir or restart has already restored it
	c.NoLegacyTelemetry = true
	c.Logger = n.raftLog.named("raft")
	return c
}

// Addr returns the address that other nodes dial.
func (n *Node) Addr() string { return string(n.trans.LocalAddr()) }

// HasState reports whether this node has any Raft state, that is, whether it belongs to a cluster
// or has been contacted by one.
func (n *Node) HasState() bool {
	n.storesMu.RLock()
	defer n.storesMu.RUnlock()
	has, err := raft.HasExistingState(n.rawStore, n.rawStore, n.snaps)
	return has || err != nil
}

// Bootstrap creates a cluster with this node as its first voter. Call it only on an explicit
// request to create a cluster, because a second bootstrap would create a second cluster. It returns
// ErrHasState if the directory holds any state.
func (n *Node) Bootstrap(ctx context.Context) error {
	if n.HasState() {
		return fmt.Errorf("create cluster: %w: %s; choose an empty directory, or start the node with its existing data",
			ErrHasState, n.cfg.Dir)
	}
	err := n.await(ctx, func(r *raft.Raft) raft.Future {
		return r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{
			Suffrage: raft.Voter, ID: raft.ServerID(n.cfg.ID), Address: n.trans.LocalAddr(),
		}}})
	})
	if errors.Is(err, raft.ErrCantBootstrap) {
		err = ErrHasState
	}
	if err != nil {
		return fmt.Errorf("create cluster: %w", err)
	}
	return nil
}

// Close stops everything that Open started. It returns an error if ctx expires first, because a
// write that hangs in the kernel cannot be canceled. Close does not transfer leadership; call
// Transfer for that. It is idempotent.
func (n *Node) Close(ctx context.Context) error {
	n.closeOnce.Do(func() { n.closeErr = n.close(ctx) })
	return n.closeErr
}

func (n *Node) close(ctx context.Context) error {
	n.metrics.close()
	if n.fence.isRaised() {
		n.fence.seal() // requests in flight cannot finish before this
	}

	drain, cancel := context.WithTimeout(ctx, closeDrainTimeout)
	n.inflight.close(drain)
	cancel()
	n.fence.seal()
	n.stopMonitor()

	done := make(chan error, 1)
	go func() {
		defer close(n.closed)
		<-n.monitorDone
		err := n.raft.Load().shutDown()
		err = errors.Join(err, n.trans.NetworkTransport.Close())
		n.stopForwarding()
		done <- errors.Join(err, n.bolt.Close())
	}()

	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("close raft: %w", err)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("close raft: a disk write has not returned: %w", context.Cause(ctx))
	}
}
