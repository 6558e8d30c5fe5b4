package control

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
)

// keysLoop rotates the CA and the gossip key step by step. It runs once per interval instead of on
// every state change, because it asks every node which keys it uses.
func (t *leaderTerm) keysLoop(ctx context.Context) error {
	tick := time.NewTicker(t.cfg.Interval)
	defer tick.Stop()

	lastErr := ""
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}

		v := t.views.View()
		keys := Keys{Now: t.cfg.Now(), TrustIndexes: map[string]uint64{}, NewKey: t.cfg.GossipKey}
		if len(v.Trust.Authorities) > 1 || len(v.Trust.Gossip) > 1 {
			for id, r := range t.collectReports(ctx, v) {
				keys.TrustIndexes[id] = r.Trust
			}
		}

		c, _, err := keys.Plan(v)
		if err != nil && err.Error() != lastErr {
			lastErr = err.Error()
			t.cfg.Logger.Warn("failed to rotate keys, retrying", "reason", err)
		}
		if c == nil || err != nil {
			continue
		}

		if err := t.proposeAll(ctx, []Action{{c, "key rotation"}}); err != nil {
			return err
		}
	}
}

// gossipKeyLifetime is how long a gossip key is used for encryption. Rotation protects against
// unnoticed leaks, such as an old backup or a decommissioned machine.
const gossipKeyLifetime = 30 * 24 * time.Hour

// Keys is the input for planning a key rotation. NewKey generates a new gossip key.
type Keys struct {
	Now          int64             // cluster time in ms
	TrustIndexes map[string]uint64 // the Trust.Index that each node uses
	NewKey       func() (fsm.GossipKey, error)
}

// Plan returns the next step of a key rotation, or what the rotation is waiting for. A new key is
// distributed to all nodes before any uses it, and an old key is removed only when none does, so
// any two nodes can communicate at all times.
func (ks Keys) Plan(v *fsm.State) (c fsm.Command, waitReason string, err error) {
	t := v.Trust
	if len(t.Authorities) == 0 {
		return nil, "", nil
	}

	lagging := ks.laggingNodes(v)
	switch {
	case len(t.Authorities) > 1 && lagging != "":
		return nil, "CA rotation is waiting for " + lagging, nil
	case len(t.Authorities) > 1 && t.Signer == t.Authorities[0].Digest:
		return fsm.SetSigner{Seen: t.Index, Digest: t.Authorities[1].Digest}, "", nil
	case len(t.Authorities) > 1:
		return fsm.DropAuthority{Seen: t.Index, Digest: t.Authorities[0].Digest}, "", nil
	case len(t.Gossip) > 1 && lagging != "":
		return nil, "gossip key rotation is waiting for " + lagging, nil
	case len(t.Gossip) > 1 && t.Gossip[1].Since > t.Gossip[0].Since:
		return fsm.SetGossipKeys{Seen: t.Index, Keys: []fsm.GossipKey{t.Gossip[1], t.Gossip[0]},
			Reason: "switched to the new gossip key"}, "", nil
	case len(t.Gossip) > 1:
		return fsm.SetGossipKeys{Seen: t.Index, Keys: t.Gossip[:1], Reason: "removed the old gossip key"}, "", nil
	case len(t.Gossip) == 0 || !ks.gossipKeyStale(t):
		return nil, "", nil
	}

	k, err := ks.NewKey()
	if err != nil {
		return nil, "", err
	}

	return fsm.SetGossipKeys{Seen: t.Index, Keys: []fsm.GossipKey{t.Gossip[0], k}, Reason: "distributed a new gossip key"}, "", nil
}

// gossipKeyStale reports whether the gossip key has expired, or is known to a node that has since
// left or been removed. A node that was removed as lost does not count. It must be able to learn of
// its removal when it comes back, or it could form a separate cluster with other such nodes.
func (ks Keys) gossipKeyStale(t fsm.Trust) bool {
	since := t.Gossip[0].Since
	if ks.Now-since > gossipKeyLifetime.Milliseconds() {
		return true
	}
	return slices.ContainsFunc(t.Revoked, func(r fsm.Revocation) bool { return !r.Lost && r.At() >= since })
}

// laggingNodes names the nodes that do not use the newest keys yet. It includes dead nodes, which
// could not connect to anything if they came back after their keys had been removed.
func (ks Keys) laggingNodes(v *fsm.State) string {
	var names []string
	for _, n := range v.Nodes {
		if n.Status != fsm.NodeLeft && ks.TrustIndexes[n.ID] < v.Trust.Index {
			names = append(names, fmt.Sprintf("node %s (%s)", n.ID, n.Status))
		}
	}
	if len(names) == 0 {
		return ""
	}
	return strings.Join(names, ", ") + ": start it, or run 'orchctl node rm' if it is permanently lost"
}
