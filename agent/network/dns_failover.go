package network

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"orch/agent/cluster"
	"orch/agent/network/dns"
	"orch/agent/network/failover"
	"orch/fsm"
)

// failoverCluster adapts the cluster to package failover.
type failoverCluster struct {
	views *cluster.Views
	peers *cluster.Peers

	publicAddrs map[string][]string // by node, as each has reported them
	lastRefresh time.Time
}

// publicAddrInterval is how often nodes are queried for their public addresses, which change with
// their flags.
const publicAddrInterval = 10 * time.Second

// Nodes implements failover.Cluster.
func (c *failoverCluster) Nodes(ctx context.Context) (out []failover.Node, isLeader bool, err error) {
	v := c.views.Committed()
	if !c.views.IsLeader() || len(v.Nodes) == 0 {
		return nil, false, nil
	}
	c.refreshAddrs(ctx, v)
	for _, o := range v.Nodes {
		if o.Status != fsm.NodeLeft {
			out = append(out, failover.Node{
				ID: o.ID, ProbeAddr: failover.ProbeAddress(o.Addr, o.ProxyAddr), Addrs: c.publicAddrs[o.ID], Leaving: o.Leaving(),
				Dead: o.Status == fsm.NodeDead,
			})
		}
	}
	return out, true, nil
}

// refreshAddrs queries the nodes if an address is missing or the last query is old.
func (c *failoverCluster) refreshAddrs(ctx context.Context, v *fsm.State) {
	missing := slices.ContainsFunc(v.Nodes, func(o fsm.Node) bool {
		return o.Status != fsm.NodeLeft && o.Status != fsm.NodeDead && c.publicAddrs[o.ID] == nil
	})
	if !missing && time.Since(c.lastRefresh) < publicAddrInterval {
		return
	}
	c.lastRefresh = time.Now()
	for id, r := range c.peers.Reports(ctx, v) {
		c.publicAddrs[id] = r.Public
	}
}

// VerifyLeader implements failover.Cluster.
func (c *failoverCluster) VerifyLeader(ctx context.Context) error { return c.views.Raft.Barrier(ctx) }

// failbackDelay is how long a recovered node must serve requests before its address returns to DNS.
const failbackDelay = 5 * time.Second

// NewDNSFailover returns nil if --dns-name is not set.
func NewDNSFailover(dnsName, server, keyFile string, v *cluster.Views, p *cluster.Peers, log *slog.Logger) *failover.Updater {
	if dnsName == "" {
		return nil
	}
	name, err := dns.New(dnsName, server, keyFile)
	if err != nil {
		return nil // Validate has rejected this
	}
	nodes := &failoverCluster{views: v, peers: p, publicAddrs: map[string][]string{}}
	return failover.New(failover.Config{Name: dnsName, Logger: log, HoldDown: failbackDelay}, nodes, name)
}
