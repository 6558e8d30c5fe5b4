package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/firewall"
	"orch/fsm"
)

// Values of Config.Firewall.
const (
	firewallAuto = "auto"
	firewallOff  = "off"
)

// removeRulesTimeout bounds the removal of the rules of a node that has left.
const removeRulesTimeout = 15 * time.Second

// firewallSync keeps others from this node's containers, past the proxy.
type firewallSync struct {
	cfg            Config
	identity       *IdentityStore
	views          *Views
	discoveryBlock netip.Prefix
	log            *slog.Logger
	rules          atomic.Pointer[firewall.Firewall] // nil until this node is in a cluster, and where it is off
}

// run shuts the containers' ports to all but the nodes, once there is a cluster,
// or takes the rules of an earlier run away where they are not wanted any more.
func (g *firewallSync) run(ctx context.Context) error {
	if !g.identity.WaitJoined(ctx) {
		return nil
	}
	fw, err := newFirewall(g.cfg, g.identity.ClusterID(), g.discoveryBlock, g.containerAddrs)
	if err != nil {
		return err
	}
	if g.cfg.Firewall == firewallOff {
		if err := removeRules(ctx, fw); err != nil {
			g.log.Warn("rules of an earlier run may be in force", "reason", err)
		}
		return nil
	}
	g.rules.Store(fw)
	changed, end := g.views.Store.Subscribe()
	defer end()
	return fw.Run(ctx, g.peerAddrs, changed)
}

// remove takes the rules away when this node has left and has no containers any more.
func (g *firewallSync) remove() {
	fw := g.rules.Load()
	if fw == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), removeRulesTimeout)
	defer cancel()
	if err := removeRules(ctx, fw); err != nil {
		g.log.Warn("rules of the container ports left behind", "chain", fw.Chain(), "reason", err)
	}
}

// removeRules takes no refusal for a failure where this is not root: such a daemon has
// made no rules.
func removeRules(ctx context.Context, fw *firewall.Firewall) error {
	if err := fw.Remove(ctx); err != nil && os.Geteuid() == 0 {
		return err
	}
	return nil
}

func newFirewall(c Config, cluster string, discoveryBlock netip.Prefix, containers func() []netip.Addr) (*firewall.Firewall, error) {
	addr, err := netip.ParseAddr(c.Addr)
	if err != nil {
		return nil, fmt.Errorf("--addr: %w", err)
	}
	return firewall.New(firewall.Config{
		Cluster: cluster, Node: c.NodeID, Address: addr, Open: c.daemonPorts(), Containers: containers, Shut: c.blockedAddrs(), Inside: discoveryBlock, Logger: c.Logger.With("node", c.NodeID),
	})
}

// metadataAddrs are the addresses at which a cloud machine is told its secrets, those of its role
// among them: https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/instancedata-data-retrieval.html;
// the first is that of most other clouds too, the last is Alibaba's
// (https://www.alibabacloud.com/help/en/ecs/user-guide/view-instance-metadata/).
var metadataAddrs = []netip.Addr{netip.MustParseAddr("169.254.169.254"), netip.MustParseAddr("fd00:ec2::254"), netip.MustParseAddr("100.100.100.200")}

// blockedAddrs are the addresses that containers do not reach.
func (c Config) blockedAddrs() []netip.Addr {
	if c.AllowMetadata {
		return nil
	}
	return metadataAddrs
}

// daemonPorts are those that this daemon answers on: they are protected as
// docs/operate.md says, or meant for everybody.
func (c Config) daemonPorts() (ports []uint16) {
	for _, a := range []string{c.ProxyAddr, c.Requests.TLSAddr, c.APIAddr, c.RaftAddr, c.GossipAddr} {
		_, port, err := net.SplitHostPort(a)
		if p, perr := strconv.ParseUint(port, 10, 16); err == nil && perr == nil {
			ports = append(ports, uint16(p))
		}
	}
	return ports
}

// peerAddrs are the addresses of all nodes that may be or come back.
func (g *firewallSync) peerAddrs() (addrs []netip.Addr) {
	for _, o := range g.views.KnownNodes() {
		if a, err := netip.ParseAddr(o.Addr); err == nil && o.Status != fsm.NodeLeft {
			addrs = append(addrs, a)
		}
	}
	return addrs
}

// containerAddrs are the bridge addresses of this node's containers.
func (g *firewallSync) containerAddrs() (addrs []netip.Addr) {
	for _, c := range g.views.view().Containers {
		if c.Node != g.cfg.NodeID || c.LocalAddr == "" {
			continue
		}
		if a, err := netip.ParseAddrPort(c.LocalAddr); err == nil && !a.Addr().IsLoopback() && a.Addr().String() != g.cfg.Addr {
			addrs = append(addrs, a.Addr())
		}
	}
	return addrs
}

// impairments is what status shows while the ports may be open.
func (g *firewallSync) impairments() []api.Impairment {
	fw := g.rules.Load()
	if fw == nil {
		return nil
	}
	s := fw.State()
	if s.Reason == "" {
		return nil
	}
	return []api.Impairment{{
		What: "firewall", Reason: s.Reason, Since: s.Since,
		Meaning: "all is served, but what the proxy refuses on its port can be asked of a container directly; shut the ports in DOCKER-USER, or mend what stops orchd from it (--firewall off if others see to it)",
	}}
}
