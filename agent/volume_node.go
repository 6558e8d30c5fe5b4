package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/cluster"
	"orch/agent/volumecopy"
	"orch/agent/volumes"
	"orch/agent/worker"
	"orch/fsm"
)

const (
	// volumeInterval is the time between two full passes over the volume directory.
	volumeInterval = 2 * time.Second
	// volumePassGap keeps a burst of state changes from causing a pass each.
	volumePassGap = 50 * time.Millisecond
	// volumeRequestTimeout bounds one proposal, or one request to another node.
	volumeRequestTimeout = 5 * time.Second
	// shareProbeInterval is the time between two tests of whether a node shares the volume directory.
	shareProbeInterval = time.Minute
)

// nodeVolumes makes this node's volume directory match the state, reports what is in it, and takes
// part in moves.
type nodeVolumes struct {
	store    volumes.Store
	copier   volumecopy.Copier
	views    *cluster.Views
	peers    *cluster.Peers
	proposer *cluster.Proposer
	clock    *cluster.Clock
	worker   *worker.Worker
	commands backupCommands
	log      *slog.Logger

	lastRounds      lastRounds
	restoreProgress restoreProgress

	clusterKey func() []byte
}

func newNodeVolumes(n *Node) *nodeVolumes {
	return &nodeVolumes{
		store:  volumes.Store{Dir: n.cfg.VolumeDir, Node: n.cfg.NodeID},
		copier: volumecopy.Copier{HelperSocket: volumecopy.DefaultHelperSocket},
		views:  n.member.Views, peers: n.member.Peers, proposer: n.member.Proposer, clock: n.member.Clock, log: n.log,
		clusterKey: n.member.Auth.ClusterKey,
	}
}

// prepare is the worker's check before it mounts the volumes of a container.
func (nv *nodeVolumes) prepare(spec fsm.Spec, number int) error {
	return nv.store.Prepare(nv.views.Committed(), spec, number)
}

// run returns when ctx is done. It touches nothing before the node has the newest state, because an
// older one may name it as the owner of a volume that has moved.
func (nv *nodeVolumes) run(ctx context.Context) error {
	tracked := func(v *fsm.State) bool {
		_, member := v.Node(nv.store.Node)
		return member && v.AtLevel() >= fsm.VolumeLevel
	}
	if nv.views.WaitFor(ctx, tracked) != nil || nv.peers.WaitCaughtUp(ctx) != nil {
		return nil
	}
	probed := map[string]time.Time{}
	var g errgroup.Group
	g.Go(func() error { return nv.runPeriodically(ctx, "reconcile volumes", nv.reconcile) })
	g.Go(func() error {
		return nv.runPeriodically(ctx, "test for a shared volume directory", func(ctx context.Context, v *fsm.State) error {
			return nv.probeSharing(ctx, v, probed)
		})
	})
	g.Go(func() error {
		return nv.runPeriodically(ctx, "delete old copies of volumes", func(_ context.Context, v *fsm.State) error {
			return nv.store.Sweep(v, time.Now())
		})
	})
	g.Go(func() error { return nv.receiveMoves(ctx) })
	g.Go(func() error { return nv.receiveRestores(ctx) })
	g.Go(func() error { return nv.receiveStandbys(ctx) })
	g.Go(func() error { return nv.runPeriodically(ctx, "delete the data of a verification", nv.verifyBackups) })
	g.Go(func() error { return nv.storeBackups(ctx) })
	return g.Wait()
}

// runPeriodically calls pass after each state change and each interval. It logs when passes start
// to fail.
func (nv *nodeVolumes) runPeriodically(ctx context.Context, what string, pass func(context.Context, *fsm.State) error) error {
	changed, unsubscribe := nv.views.Subscribe()
	defer unsubscribe()
	tick := time.NewTicker(volumeInterval)
	defer tick.Stop()
	for failing := false; ; {
		err := pass(ctx, nv.views.Committed())
		if err != nil && !failing && ctx.Err() == nil {
			nv.log.Warn("failed to "+what+"; retrying", "reason", err)
		}
		failing = err != nil
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(volumePassGap):
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-tick.C:
		}
	}
}

func (nv *nodeVolumes) reconcile(ctx context.Context, v *fsm.State) error {
	failed := nv.store.Reconcile(v)
	report, changed, err := nv.store.Report(v)
	if err == nil && changed {
		err = nv.propose(ctx, report)
	}
	return errors.Join(failed, err, nv.observeStandbys(ctx, v))
}

func (nv *nodeVolumes) propose(ctx context.Context, c fsm.Command) error {
	ctx, cancel := context.WithTimeout(ctx, volumeRequestTimeout)
	defer cancel()
	_, err := nv.proposer.Propose(ctx, c)
	return err
}

// probeSharing tests which nodes share the volume directory. It queries only nodes that have left
// their nonce here or are recorded as sharing it. probed holds the time of each node's last
// response.
func (nv *nodeVolumes) probeSharing(ctx context.Context, v *fsm.State, probed map[string]time.Time) error {
	self, _ := v.Node(nv.store.Node)
	if own, err := nv.store.ReadNonce(self.ID); err != nil || own == "" {
		if _, err := nv.store.WriteNonce(); err != nil {
			return err
		}
	}
	var errs []error
	for _, other := range v.Nodes {
		if other.ID == self.ID || other.Status != fsm.NodeAlive || time.Since(probed[other.ID]) < shareProbeInterval {
			continue
		}
		recorded := slices.Contains(self.SharedWith(), other.ID)
		if theirs, _ := nv.store.ReadNonce(other.ID); theirs == "" && !recorded {
			continue
		}
		shared, err := nv.sharesWith(ctx, other.ID)
		if err == nil && shared != recorded {
			err = nv.propose(ctx, fsm.ShareVolumes{Node: self.ID, With: other.ID, Shared: shared})
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("node %s: %w", other.ID, err))
			continue
		}
		probed[other.ID] = time.Now()
	}
	return errors.Join(errs...)
}

func (nv *nodeVolumes) sharesWith(ctx context.Context, node string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, volumeRequestTimeout)
	defer cancel()
	peer, err := nv.peers.Client(node)
	if err != nil {
		return false, err
	}
	written, err := nv.store.WriteNonce()
	if err != nil {
		return false, err
	}
	read, err := peer.VolumeNonce(ctx)
	return read == written, err
}

// ReadNonce implements api.VolumePeer.
func (nv *nodeVolumes) ReadNonce(node string) (string, error) { return nv.store.ReadNonce(node) }
