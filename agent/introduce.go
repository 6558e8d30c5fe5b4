package agent

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"orch/fsm"
)

// registration keeps this node's own line of the table.
type registration struct {
	cfg      Config
	auth     *Manager
	views    *Views
	peers    *Peers
	proposer *Proposer
	log      *slog.Logger
}

// run brings this node's own line of the table up to date after a start with
// another address or another release: a machine that comes back with a new IP is found
// again by nobody else. It ends when the table says what is.
func (i *registration) run(ctx context.Context) error {
	if !i.views.identity.WaitJoined(ctx) {
		return nil
	}
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	var logged error
	for {
		if old, ok := i.currentRecord(); ok {
			if !i.isOutdated(old) {
				return nil
			}
			err := i.proposeUpdate(ctx)
			// While the table takes its old self for alive a move is refused: this might be
			// a second node of one name. Gossip ends that within seconds.
			if err != nil && !errors.Is(logged, err) && ctx.Err() == nil {
				i.log.Info("the table has another address or version of this node; telling it", "reason", err)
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

// desiredRecord is this node as the table shall show it.
func (i *registration) desiredRecord() fsm.Node { return i.cfg.nodeRecord(i.auth.KeyDigest()) }

// isOutdated says whether this node is another than the table has it, in what is its own to
// tell.
func (i *registration) isOutdated(old fsm.Node) bool { return i.desiredRecord().Keeping(old) != old }

// currentRecord is what the table says of this node or, until there is one, what it said
// when this node joined.
func (i *registration) currentRecord() (fsm.Node, bool) {
	all := i.views.KnownNodes()
	at := slices.IndexFunc(all, func(x fsm.Node) bool { return x.ID == i.cfg.NodeID })
	if at < 0 {
		return fsm.Node{}, false
	}
	return all[at], true
}

// proposeUpdate proposes through the leader or, where this node can know none since the
// leader does not know its address, through whoever of the others leads.
func (i *registration) proposeUpdate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeInterval)
	defer cancel()
	c := fsm.PutNode{Node: i.desiredRecord()}
	if id, _ := i.views.Raft.Leader(); id != "" {
		_, err := i.proposer.Propose(ctx, c)
		return err
	}
	err := errors.New("no other node is known")
	for _, o := range i.views.KnownNodes() {
		if o.ID == i.cfg.NodeID || o.Status == fsm.NodeLeft {
			continue
		}
		if _, err = i.peers.clientAt(o.APIAddr).Propose(ctx, c); err == nil {
			return nil
		}
	}
	return err
}
