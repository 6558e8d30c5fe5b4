package agent

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/dns"
	"orch/agent/signpost"
	"orch/fsm"
)

// validateDNSFailover says what is wrong with the flags of the name that the cluster keeps.
func (c Config) validateDNSFailover(report func(flag, value, want string)) {
	for _, a := range c.PublicAddrs {
		if ip, err := netip.ParseAddr(a); err != nil || ip.IsUnspecified() {
			report("public-addr", a, "give an IP address that clients reach this node at")
		}
	}
	given := c.DNSName != "" || c.DNSServer != "" || c.DNSKey != ""
	for _, f := range []struct{ flag, value, want string }{
		{"dns-name", c.DNSName, "name what the cluster shall be called, for example acts.example.com"},
		{"dns-server", c.DNSServer, "name the DNS server that takes updates of --dns-name, as IP or IP:PORT"},
		{"dns-key", c.DNSKey, "name the file of the key that the server takes updates by"},
	} {
		if given && f.value == "" {
			report(f.flag, f.value, f.want)
		}
	}
	if c.DNSName != "" {
		if _, err := dns.New(c.DNSName, c.DNSServer, c.DNSKey); err != nil {
			report("dns-name", c.DNSName, "write it as acts.example.com")
		}
	}
}

// clientAddrs is where clients reach this node.
func (c Config) clientAddrs() []string {
	if len(c.PublicAddrs) > 0 {
		return c.PublicAddrs
	}
	return []string{c.Addr}
}

// failoverCluster is the cluster as the keeper of its name sees it.
type failoverCluster struct {
	views *Views
	peers *Peers

	publicAddrs map[string][]string // where clients reach each node, as it has said
	lastRefresh time.Time
}

// publicAddrInterval is how often nodes are asked where clients reach them: it changes with their
// flags.
const publicAddrInterval = 10 * time.Second

// Nodes implements signpost.Cluster.
func (n *failoverCluster) Nodes(ctx context.Context) (out []signpost.Node, leads bool, err error) {
	v := n.views.Committed()
	if !n.views.IsLeader() || len(v.Nodes) == 0 {
		return nil, false, nil
	}
	n.refreshAddrs(ctx, v)
	for _, o := range v.Nodes {
		if o.Status != fsm.NodeLeft {
			out = append(out, signpost.Node{ID: o.ID, Public: signpost.PublicPort(o.Addr, o.ProxyAddr), To: n.publicAddrs[o.ID], Goes: o.Leaving(), Dead: o.Status == fsm.NodeDead})
		}
	}
	return out, true, nil
}

// refreshAddrs has those say where clients reach them of whom it is not known, and all from time to time.
func (n *failoverCluster) refreshAddrs(ctx context.Context, v *fsm.State) {
	missing := slices.ContainsFunc(v.Nodes, func(o fsm.Node) bool {
		return o.Status != fsm.NodeLeft && o.Status != fsm.NodeDead && n.publicAddrs[o.ID] == nil
	})
	if !missing && time.Since(n.lastRefresh) < publicAddrInterval {
		return
	}
	n.lastRefresh = time.Now()
	for id, r := range n.peers.Reports(ctx, v) {
		n.publicAddrs[id] = r.Public
		if o, ok := v.Node(id); ok && len(r.Public) == 0 { // of a release that does not say
			n.publicAddrs[id] = []string{o.Addr}
		}
	}
}

// Leads implements signpost.Cluster.
func (n *failoverCluster) Leads(ctx context.Context) error { return n.views.Raft.Barrier(ctx) }

// failbackDelay is how long a node that is back takes requests before its address is in the name
// again.
const failbackDelay = 5 * time.Second

// newDNSFailover returns nil where the cluster has no name to keep.
func newDNSFailover(cfg Config, v *Views, p *Peers, log *slog.Logger) *signpost.Keeper {
	if cfg.DNSName == "" {
		return nil
	}
	name, err := dns.New(cfg.DNSName, cfg.DNSServer, cfg.DNSKey)
	if err != nil {
		return nil // Validate has said so
	}
	nodes := &failoverCluster{views: v, peers: p, publicAddrs: map[string][]string{}}
	return signpost.New(signpost.Config{Name: cfg.DNSName, Logger: log, Pause: failbackDelay}, nodes, name)
}

// impairedDNSFailover says why this node can not keep the name, if so.
func (c *statusReporter) impairedDNSFailover() []api.Impairment {
	if c.failover == nil {
		return nil
	}
	reason, since := c.failover.Impaired()
	if reason == "" {
		return nil
	}
	return []api.Impairment{{
		What: "name", Reason: c.cfg.DNSName + ": " + reason, Since: since,
		Meaning: "requests are served, but clients go on to be led to nodes that are lost; mend the server or the key of --dns-name",
	}}
}

// impairedReports is what nodes can not do for the cluster: of one kind what the leader says,
// else what another says that may lead next.
func impairedReports(reports map[string]api.Report, leader string) (out []api.Impairment) {
	ids := append([]string{leader}, slices.Sorted(maps.Keys(reports))...)
	for _, id := range ids {
		for _, i := range reports[id].Impaired {
			if !slices.ContainsFunc(out, func(o api.Impairment) bool { return o.What == i.What }) {
				i.Reason = "on " + id + ", " + i.Reason
				out = append(out, i)
			}
		}
	}
	return out
}
