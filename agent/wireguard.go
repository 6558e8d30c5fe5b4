package agent

import (
	"context"
	"net/netip"

	"orch/agent/api"
	"orch/agent/wireguard"
	"orch/fsm"
)

func newTunnel(n *Node) *wireguard.Tunnel {
	bind, _ := netip.ParseAddr(n.cfg.Addr) // checked by Validate
	return wireguard.New(wireguard.Config{
		Node: n.cfg.NodeID, BindAddr: bind.Unmap(), Dir: n.cfg.DataDir, View: n.member.Views.View, Logger: n.log,
		Propose: func(ctx context.Context, c fsm.Command) error {
			_, err := n.member.Proposer.Propose(ctx, c)
			return err
		},
	})
}

func (n *Node) runTunnel(ctx context.Context) error {
	changed, unsubscribe := n.member.Views.Subscribe()
	defer unsubscribe()
	return n.tunnel.Run(ctx, changed)
}

// tunnelImpairments returns this node's problem with WireGuard, if any.
func (sr *statusReporter) tunnelImpairments() []api.Impairment {
	w := sr.views.View().WireGuard
	if !w.Enabled() {
		return nil
	}
	p := sr.tunnel.Problem()
	if p.Reason == "" {
		return nil
	}
	meaning := "new requests between nodes use only the tunnel, so containers that it does not reach get none; see docs/wireguard.md"
	if w.Mode == fsm.WireGuardStarting {
		meaning = "requests between nodes are not encrypted until every node reaches the others; fix this, or run 'orchctl wireguard off'"
	}
	return []api.Impairment{{What: api.WireGuardImpairment, Reason: "node " + sr.cfg.NodeID + ": " + p.Reason, Since: p.Since, Meaning: meaning}}
}

// impairedTunnels returns the problems with WireGuard of all nodes.
func impairedTunnels(v *fsm.State, reports map[string]api.Report) (out []api.Impairment) {
	for _, n := range v.Nodes {
		out = append(out, reports[n.ID].WireGuard...)
	}
	return out
}
