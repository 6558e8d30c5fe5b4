package cluster

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"orch/agent/cluster/auth"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

// registration keeps this node's record in the state up to date.
type registration struct {
	cfg      Config
	auth     *auth.Manager
	views    *Views
	peers    *Peers
	proposer *Proposer
	log      *slog.Logger
}

// run updates the record after a start with a new address or version, and returns when it is
// current. The other nodes cannot find a machine that comes back with a new IP address.
func (r *registration) run(ctx context.Context) error {
	if !r.views.identity.WaitJoined(ctx) {
		return nil
	}

	tick := time.NewTicker(checkInterval)
	defer tick.Stop()

	var logged error
	for {
		if old, ok := r.currentRecord(); ok && !r.views.identity.Get().Clone {
			if !r.isOutdated(old) {
				return nil
			}

			err := r.proposeUpdate(ctx)
			// A new address is rejected while the state shows the node as alive, because this could
			// be a second node with the same name. Gossip resolves that within seconds.
			if err != nil && !errors.Is(logged, err) && ctx.Err() == nil {
				r.log.Info("failed to update this node's address or version; retrying", "reason", err)
				logged = err
			}
		}

		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// desiredRecord returns the record that the state should have for this node.
func (r *registration) desiredRecord() fsm.Node { return r.cfg.nodeRecord(r.auth.KeyDigest()) }

// isOutdated reports whether a record differs in the fields that the node itself reports.
func (r *registration) isOutdated(old fsm.Node) bool {
	return r.desiredRecord().WithClusterFields(old) != old
}

// currentRecord returns this node's record in the state or, until there is a state, the one from
// when it joined.
func (r *registration) currentRecord() (fsm.Node, bool) {
	all := r.views.KnownNodes()
	at := slices.IndexFunc(all, func(x fsm.Node) bool { return x.ID == r.cfg.NodeID })
	if at < 0 {
		return fsm.Node{}, false
	}
	return all[at], true
}

// proposeUpdate proposes the new record. A leader that has the old address cannot reach this node,
// so if no leader is known it tries each of the other nodes.
func (r *registration) proposeUpdate(ctx context.Context) error {
	ctx, cancel := r.peers.WithTimeout(ctx, checkInterval)
	defer cancel()
	c := fsm.PutNode{Node: r.desiredRecord()}
	if id, _ := r.views.Raft.Leader(); id != "" {
		_, err := r.proposer.Propose(ctx, c)
		return err
	}
	err := errors.New("no other node is known")
	for _, o := range r.views.KnownNodes() {
		if o.ID == r.cfg.NodeID || o.Status == fsm.NodeLeft {
			continue
		}
		if _, err = r.peers.ClientAt(o.APIAddr).Propose(ctx, c); err == nil {
			return nil
		}
	}
	return err
}

// IsRegistered reports whether the state has this process's address for the node. It does not for a
// clone that has started while the original runs.
func (m *Member) IsRegistered(v *fsm.State) bool {
	recorded, _ := v.Node(m.cfg.NodeID)
	return recorded.APIAddr == m.cfg.nodeRecord("").APIAddr
}

// WaitRegistered waits while the state has another address for this node. This process may be a clone until then,
// and would report the original's containers as lost.
func (m *Member) WaitRegistered(ctx context.Context) error {
	return m.Views.WaitFor(ctx, func(v *fsm.State) bool {
		recorded, ok := v.Node(m.cfg.NodeID)
		return !ok || recorded.Status == fsm.NodeLeft || m.IsRegistered(v)
	})
}

// runAndReclaim is run, repeated whenever the record is that of a clone which is down. An original that
// returns finds its own address in its saved state, and learns of the clone's only later.
func (r *registration) runAndReclaim(ctx context.Context) error {
	err := r.run(ctx)
	for err == nil && backoff.Sleep(ctx, checkInterval) {
		recorded, _ := r.currentRecord()
		if recorded.Status == fsm.NodeDead && recorded.APIAddr != r.desiredRecord().APIAddr {
			err = r.run(ctx)
		}
	}
	return err
}
