package wireguard

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
)

const (
	// mtu leaves room for WireGuard's headers over IPv6 on a network with an MTU of 1460.
	mtu = 1380
	// startTimeout bounds the start of wireguard-go.
	startTimeout = 10 * time.Second
	// lastMetric makes a route lose against every other route to the same network.
	lastMetric = math.MaxInt32
)

func ipNet(addr netip.Addr, bits int) *net.IPNet {
	return &net.IPNet{IP: addr.AsSlice(), Mask: net.CIDRMask(bits, addr.BitLen())}
}

// ensureLink returns the interface. It creates a missing one in the kernel or else with wireguard-go.
func ensureLink(ctx context.Context, name string) (netlink.Link, error) {
	if link, err := netlink.LinkByName(name); !errors.As(err, new(netlink.LinkNotFoundError)) {
		return link, err
	}

	attrs := netlink.NewLinkAttrs()
	attrs.Name = name

	err := netlink.LinkAdd(&netlink.Wireguard{LinkAttrs: attrs})
	if errors.Is(err, syscall.EOPNOTSUPP) {
		ctx, cancel := context.WithTimeout(ctx, startTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, "wireguard-go", name) // forks, and runs until the interface is deleted
		cmd.Env = []string{}
		cmd.Dir = "/"
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		if err := cmd.Run(); err != nil {
			return nil, fmt.Errorf("the kernel has no WireGuard, so the package wireguard-go and /dev/net/tun are needed: %w", err)
		}
	} else if err != nil {
		return nil, fmt.Errorf("create interface %s: %w", name, err)
	}

	return netlink.LinkByName(name)
}

// blackhole keeps responses off the default route if the interface disappears.
func blackhole(network netip.Prefix) *netlink.Route {
	return &netlink.Route{Dst: ipNet(network.Addr(), network.Bits()), Type: syscall.RTN_BLACKHOLE, Priority: lastMetric}
}

// configureLink gives the interface its address and routes, and brings it up.
func configureLink(link netlink.Link, addr netip.Addr) error {
	network, attrs := networkFor(addr), link.Attrs()
	if err := netlink.RouteReplace(blackhole(network)); err != nil {
		return fmt.Errorf("add a route for %s: %w", network, err)
	}
	if attrs.MTU != mtu || attrs.Flags&net.FlagUp == 0 {
		if err := errors.Join(netlink.LinkSetMTU(link, mtu), netlink.LinkSetUp(link)); err != nil {
			return fmt.Errorf("bring up %s: %w", attrs.Name, err)
		}
	}
	if err := setAddr(link, ipNet(addr, network.Bits())); err != nil {
		return fmt.Errorf("set the address of %s: %w", attrs.Name, err)
	}
	if addr.Is6() { // unlike with IPv4, a socket that is bound to the interface needs a route
		return netlink.RouteReplace(&netlink.Route{LinkIndex: attrs.Index, Dst: ipNet(netip.IPv6Unspecified(), 0), Priority: lastMetric})
	}
	// Responses come from a node's own address, which a strict filter expects on another interface.
	return os.WriteFile("/proc/sys/net/ipv4/conf/"+attrs.Name+"/rp_filter", []byte("2"), 0o600)
}

func setAddr(link netlink.Link, want *net.IPNet) error {
	addrs, err := netlink.AddrList(link, netlink.FAMILY_ALL)
	if err != nil {
		return err
	}
	for _, a := range addrs {
		if a.IP.Equal(want.IP) {
			return nil
		}
		if want.Contains(a.IP) {
			if err := netlink.AddrDel(link, &a); err != nil {
				return err
			}
		}
	}
	return netlink.AddrAdd(link, &netlink.Addr{IPNet: want})
}

// Remove deletes a node's interface, route and private key, if it has them.
func Remove(dir, cluster, node string) error {
	link, linkErr := netlink.LinkByName(InterfaceName(cluster, node))
	if linkErr == nil {
		if err := netlink.LinkDel(link); err != nil {
			return fmt.Errorf("remove the WireGuard interface: %w", err)
		}
	}
	err := os.Remove(filepath.Join(dir, keyFile))
	if err == nil || linkErr == nil {
		for _, network := range []netip.Prefix{network4, network6} {
			_ = netlink.RouteDel(blackhole(network)) // at most one exists
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
