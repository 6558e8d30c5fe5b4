package agent

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/dns"
	"orch/agent/failover"
	"orch/fsm"
)

// validateDNSFailover checks the flags for DNS failover.
func (c Config) validateDNSFailover(report func(flag, value, want string)) {
	for _, a := range c.PublicAddrs {
		if ip, err := netip.ParseAddr(a); err != nil || ip.IsUnspecified() {
			report("public-addr", a, "expected an IP address at which clients reach this node")
		}
	}
	given := c.DNSName != "" || c.DNSServer != "" || c.DNSKey != ""
	for _, f := range []struct{ flag, value, want string }{
		{"dns-name", c.DNSName, "expected the cluster's public name, for example acts.example.com"},
		{"dns-server", c.DNSServer, "expected the DNS server that accepts updates for --dns-name, as IP or IP:PORT"},
		{"dns-key", c.DNSKey, "expected the file with the key that signs the updates"},
	} {
		if given && f.value == "" {
			report(f.flag, f.value, f.want)
		}
	}
	if c.DNSName != "" {
		if _, err := dns.New(c.DNSName, c.DNSServer, c.DNSKey); err != nil {
			report("dns-name", c.DNSName, "expected a name like acts.example.com")
		}
	}
}

// clientAddrs returns the addresses at which clients reach this node.
func (c Config) clientAddrs() []string {
	if len(c.PublicAddrs) > 0 {
		return c.PublicAddrs
	}
	if c.AdvertiseAddr != "" {
		return []string{c.AdvertiseAddr}
	}
	return []string{c.Addr}
}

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
				ID: o.ID, Public: failover.ProbeAddress(o.Addr, o.ProxyAddr), To: c.publicAddrs[o.ID], Goes: o.Leaving(),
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
		if o, ok := v.Node(id); ok && len(r.Public) == 0 { // an older release, which does not report them
			c.publicAddrs[id] = []string{o.Addr}
		}
	}
}

// Leads implements failover.Cluster.
func (c *failoverCluster) Leads(ctx context.Context) error { return c.views.Raft.Barrier(ctx) }

// failbackDelay is how long a recovered node must serve requests before its address returns to DNS.
const failbackDelay = 5 * time.Second

// newDNSFailover returns nil if --dns-name is not set.
func newDNSFailover(cfg Config, v *cluster.Views, p *cluster.Peers, log *slog.Logger) *failover.Updater {
	if cfg.DNSName == "" {
		return nil
	}
	name, err := dns.New(cfg.DNSName, cfg.DNSServer, cfg.DNSKey)
	if err != nil {
		return nil // Validate has rejected this
	}
	nodes := &failoverCluster{views: v, peers: p, publicAddrs: map[string][]string{}}
	return failover.New(failover.Config{Name: cfg.DNSName, Logger: log, Pause: failbackDelay}, nodes, name)
}

// impairedDNSFailover returns an impairment if this node cannot update the DNS name.
func (sr *statusReporter) impairedDNSFailover() []api.Impairment {
	if sr.failover == nil {
		return nil
	}
	reason, since := sr.failover.Impaired()
	if reason == "" {
		return nil
	}
	return []api.Impairment{{
		What: "name", Reason: sr.cfg.DNSName + ": " + reason, Since: since,
		Meaning: "requests are served, but DNS keeps sending clients to failed nodes; fix the server or the key for --dns-name",
	}}
}

// impairedReports returns one impairment of each kind from the nodes' reports. It prefers the
// leader's, but any other node may be the next leader.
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
