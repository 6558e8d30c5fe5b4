package firewall

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
)

// Nothing leaves a closed network, except connections to service addresses. The rules match the names of
// the bridges and need no state of the cluster, so they hold from the first packet and while orchd is down.

// closedPrefix cannot begin the result of ProjectBridge, which continues with hex digits.
const closedPrefix = defaultBridge + "-x"

// closedBridges begins the names of one node's closed bridges. Several nodes may share a host.
func closedBridges(block netip.Prefix) string {
	return fmt.Sprintf("%s%02x", closedPrefix, block.Addr().As4()[2])
}

// ClosedBridge is ProjectBridge for a closed network of the node with that block of service addresses.
func ClosedBridge(block, subnet netip.Prefix) string {
	a := subnet.Addr().As4()
	return fmt.Sprintf("%s%x", closedBridges(block), a[1:3]) // a name has at most 15 characters
}

// IsClosedBridge reports whether a name is a result of ClosedBridge.
func IsClosedBridge(name string) bool { return strings.HasPrefix(name, closedPrefix) }

// closedChains refuse in the nat table, which makes an attempt fail at once, whatever the order of the filter
// table. The mangle chains drop the rest: other protocols, what Docker has translated first, and IPv6.
type closedChains struct {
	bridges             string // see closedBridges
	mu                  sync.Mutex
	removed             bool // they are known to be absent
	nat, forward, inet6 ownedChain
	routes              closedRoutes
}

func newClosedChains(block netip.Prefix) *closedChains {
	name := chainPrefix + block.Addr().String() + "-OUT"
	return &closedChains{
		bridges: closedBridges(block),
		nat:     ownedChain{table: "nat", parent: chainPrerouting, name: name},
		forward: ownedChain{table: "mangle", parent: chainForward, name: name},
		inet6:   ownedChain{table: "mangle", parent: chainPrerouting, name: name, ipv6: true},
		routes:  closedRoutes{bridges: closedBridges(block), table: int(blockNumber(block))},
	}
}

// CloseNetworks sets the rules of the closed networks if RedirectConfig.HasClosedNetwork says so, and otherwise
// removes them. Call it before a container joins one. It is safe for concurrent use.
func (r *Redirect) CloseNetworks(ctx context.Context) error {
	c := r.closed
	c.mu.Lock()
	defer c.mu.Unlock()

	if r.cfg.HasClosedNetwork == nil || !r.cfg.HasClosedNetwork() {
		c.removed = c.removed || c.remove(ctx) == nil
		return nil
	}

	c.removed = false
	iso := r.cfg.Isolation()
	others := "! -i " + c.bridges + "+ -j RETURN"
	exempt := append([]string{others}, internalRules(iso)...)
	first := r.cfg.Listener.Addr() // it has the routes of all services, and every listener on all addresses
	refuse := fmt.Sprintf("-j DNAT --to-destination %s:%d", first, refusedPort)
	err := errors.Join(
		c.routes.ensure(iso),
		c.forward.ensure(ctx, append(slices.Clip(exempt), "-m conntrack --ctdir REPLY -j RETURN", "-j DROP")),
		c.nat.ensure(ctx, append(slices.Clip(exempt),
			fmt.Sprintf("-d %s -p tcp %s", first, refuse),
			fmt.Sprintf("-d %s -p tcp -j RETURN", r.cfg.ServiceRange), // the other chains decide
			fmt.Sprintf("-d %s -p udp --dport 53 -m socket -j RETURN", r.cfg.ServiceRange),
			"-p tcp "+refuse, "-p udp "+refuse)))

	if _, statErr := os.Stat("/proc/sys/net/ipv6"); !errors.Is(statErr, os.ErrNotExist) {
		err = errors.Join(err, c.inet6.ensure(ctx, []string{others, "-j DROP"}))
	}

	return err
}

// internalRules let the containers of an internal bridge reach each other and this host, as under Docker.
func internalRules(iso *Isolation) (out []string) {
	if iso == nil {
		return nil
	}
	for _, c := range iso.Callers {
		if c.Internal {
			out = append(out, fmt.Sprintf("%s -d %s -j RETURN", c.match(), c.Subnet),
				c.match()+" -m addrtype --dst-type LOCAL -j RETURN")
		}
	}
	return out
}

// remove keeps the rules while a closed bridge has a container, as it may after the node has left, or has been
// restarted with --firewall off.
func (c *closedChains) remove(ctx context.Context) error {
	links, _ := net.Interfaces() // where that is not allowed, neither is iptables
	for _, link := range links {
		if strings.HasPrefix(link.Name, c.bridges) && link.Flags&net.FlagRunning != 0 {
			return fmt.Errorf("a container still runs on the closed network %s, so its rules stay", link.Name)
		}
	}
	return errors.Join(c.nat.remove(ctx), c.forward.remove(ctx), c.inet6.remove(ctx), c.routes.remove())
}
