package firewall

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// A reload of the host's firewall may flush every iptables rule, so routing is a second barrier. Packets from
// a closed bridge are routed only to the nodes, whose proxies and health checks need replies. A closed network has
// no masquerading, so another node cannot respond to a connection that a container opens. This does not protect
// the node's own listeners, because the kernel's table of local addresses comes first.

// closedRulePriority comes before the rules of VPNs, such as Tailscale's from 5210.
const closedRulePriority = 90

// closedRoutes are a routing table, and a policy rule that selects it for each closed bridge.
type closedRoutes struct {
	bridges string // see closedBridges
	table   int
}

// ensure keeps the present routes to nodes if iso is nil, as when a restarted node has an outdated state.
func (c closedRoutes) ensure(iso *Isolation) error {
	links, err := net.Interfaces()
	if err != nil {
		return fmt.Errorf("list the bridges: %w", err)
	}
	var bridges []string
	for _, link := range links {
		if strings.HasPrefix(link.Name, c.bridges) {
			bridges = append(bridges, link.Name)
		}
	}
	if iso != nil {
		err = c.setNodeRoutes(sameFamily(iso.Nodes, netip.IPv4Unspecified()))
	}
	if err := errors.Join(err, netlink.RouteReplace(c.defaultRoute()), c.setRules(bridges)); err != nil {
		return fmt.Errorf("set routing table %d: %w", c.table, err)
	}
	return nil
}

// remove assumes that there is nothing to remove if the table cannot be listed.
func (c closedRoutes) remove() error {
	if routes, _ := c.listRoutes(); len(routes) == 0 {
		return nil
	}
	if err := errors.Join(c.setRules(nil), c.setNodeRoutes(nil), netlink.RouteDel(c.defaultRoute())); err != nil {
		return fmt.Errorf("remove routing table %d: %w", c.table, err)
	}
	return nil
}

// route has the kernel's protocol, as our rules do, because systemd-networkd deletes others when it starts.
func (c closedRoutes) route(to netip.Addr, bits, kind int) *netlink.Route {
	destination := &net.IPNet{IP: to.AsSlice(), Mask: net.CIDRMask(bits, to.BitLen())}
	return &netlink.Route{Table: c.table, Dst: destination, Type: kind, Protocol: unix.RTPROT_KERNEL}
}

func (c closedRoutes) defaultRoute() *netlink.Route {
	return c.route(netip.IPv4Unspecified(), 0, unix.RTN_PROHIBIT)
}

func (c closedRoutes) listRoutes() ([]netlink.Route, error) {
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Table: c.table}, netlink.RT_FILTER_TABLE)
	return routes, ignoreError(err, netlink.ErrDumpInterrupted) // the next check removes what this one misses
}

// setNodeRoutes leaves the packets for nodes to the host's other routing tables.
func (c closedRoutes) setNodeRoutes(nodes []netip.Addr) error {
	routes, err := c.listRoutes()
	for _, route := range routes {
		if route.Type != unix.RTN_THROW {
			continue
		}
		if to, _ := netip.AddrFromSlice(route.Dst.IP); !slices.Contains(nodes, to.Unmap()) {
			err = errors.Join(err, netlink.RouteDel(&route))
		}
	}
	for _, node := range nodes {
		err = errors.Join(err, netlink.RouteReplace(c.route(node, node.BitLen(), unix.RTN_THROW)))
	}
	return err
}

func (c closedRoutes) rule(bridge string) *netlink.Rule {
	rule := netlink.NewRule()
	rule.Priority = closedRulePriority
	rule.IifName = bridge
	rule.Table = c.table
	rule.Protocol = unix.RTPROT_KERNEL
	return rule
}

func (c closedRoutes) setRules(bridges []string) error {
	rules, err := netlink.RuleListFiltered(netlink.FAMILY_V4, &netlink.Rule{Table: c.table}, netlink.RT_FILTER_TABLE)
	err = ignoreError(err, netlink.ErrDumpInterrupted)
	for _, rule := range rules {
		if !slices.Contains(bridges, rule.IifName) {
			err = errors.Join(err, netlink.RuleDel(c.rule(rule.IifName)))
		}
	}
	for _, bridge := range bridges {
		err = errors.Join(err, ignoreError(netlink.RuleAdd(c.rule(bridge)), unix.EEXIST))
	}
	return err
}

func ignoreError(err, harmless error) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}
