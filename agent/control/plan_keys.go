package control

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
)

// keysLoop exchanges keys step by step. It looks each second and not at each change of the
// table, for it asks every node how far it follows.
func (t *leaderTerm) keysLoop(ctx context.Context) error {
	tick := time.NewTicker(t.cfg.Interval)
	defer tick.Stop()
	failing := ""
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		v := t.views.View()
		x := Keys{Now: t.cfg.Now(), Followed: map[string]uint64{}, Fresh: t.cfg.GossipKey}
		if len(v.Trust.Authorities) > 1 || len(v.Trust.Gossip) > 1 {
			for id, r := range t.collectReports(ctx, v) {
				x.Followed[id] = r.Trust
			}
		}
		c, _, err := x.Plan(v)
		if err != nil && err.Error() != failing {
			failing = err.Error()
			t.cfg.Logger.Warn("keys not exchanged; it is tried again each second", "reason", err)
		}
		if c == nil || err != nil {
			continue
		}
		if err := t.proposeAll(ctx, []Action{{c, "keys are exchanged"}}); err != nil {
			return err
		}
	}
}

// gossipKeyLifetime is how long a gossip key is written with. Keys are exchanged for what may
// have leaked unseen: old backups, a machine that was given away.
const gossipKeyLifetime = 30 * 24 * time.Hour

// Keys is what the leader knows when it looks at the keys of the cluster.
type Keys struct {
	Now      int64             // stamp, ms
	Followed map[string]uint64 // by node: the Trust.Index that it uses
	Fresh    func() (fsm.GossipKey, error)
}

// Plan is the next step of an exchange of keys, or what it waits for. New keys are known
// to all before anybody uses them, and old ones go when nobody does: at no moment do two
// nodes fail to understand each other.
func (x Keys) Plan(v *fsm.State) (c fsm.Command, waits string, err error) {
	t := v.Trust
	if len(t.Authorities) == 0 {
		return nil, "", nil
	}
	lagging := x.laggingNodes(v)
	switch {
	case len(t.Authorities) > 1 && lagging != "":
		return nil, "the exchange of the CA waits for " + lagging, nil
	case len(t.Authorities) > 1 && t.Signer == t.Authorities[0].Digest:
		return fsm.SetSigner{Seen: t.Index, Digest: t.Authorities[1].Digest}, "", nil
	case len(t.Authorities) > 1:
		return fsm.DropAuthority{Seen: t.Index, Digest: t.Authorities[0].Digest}, "", nil
	case len(t.Gossip) > 1 && lagging != "":
		return nil, "the exchange of the gossip key waits for " + lagging, nil
	case len(t.Gossip) > 1 && t.Gossip[1].Since > t.Gossip[0].Since:
		return fsm.SetGossipKeys{Seen: t.Index, Keys: []fsm.GossipKey{t.Gossip[1], t.Gossip[0]}, Reason: "gossip is written with the new key"}, "", nil
	case len(t.Gossip) > 1:
		return fsm.SetGossipKeys{Seen: t.Index, Keys: t.Gossip[:1], Reason: "the old gossip key is gone"}, "", nil
	case len(t.Gossip) == 0 || !x.gossipKeyStale(t):
		return nil, "", nil
	}
	k, err := x.Fresh()
	if err != nil {
		return nil, "", err
	}
	return fsm.SetGossipKeys{Seen: t.Index, Keys: []fsm.GossipKey{t.Gossip[0], k}, Reason: "a new gossip key is known to all"}, "", nil
}

// gossipKeyStale says whether the gossip key is old, or known to a node that has left or was
// removed since. One that was lost is to hear of it when it comes back: with others like
// it, it could else take itself for the cluster.
func (x Keys) gossipKeyStale(t fsm.Trust) bool {
	since := t.Gossip[0].Since
	if x.Now-since > gossipKeyLifetime.Milliseconds() {
		return true
	}
	return slices.ContainsFunc(t.Revoked, func(r fsm.Revocation) bool { return !r.Lost && r.At() >= since })
}

// laggingNodes names the nodes that do not use the newest keys yet, dead ones too: a node that
// came back to keys that are gone could not speak to anybody.
func (x Keys) laggingNodes(v *fsm.State) string {
	var names []string
	for _, n := range v.Nodes {
		if n.Status != fsm.NodeLeft && x.Followed[n.ID] < v.Trust.Index {
			names = append(names, fmt.Sprintf("node %s (%s)", n.ID, n.Status))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return strings.Join(names, ", ") + ": start it, or 'orchctl remove' it if it is lost for good"
}
