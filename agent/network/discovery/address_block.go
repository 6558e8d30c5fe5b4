package discovery

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"orch/agent/lib/disk"
)

// The blocks span 169.254.32.0 to 169.254.159.255. The range is link-local, so routers do not
// forward it, and it avoids addresses that clouds and other software use (169.254.169.254,
// 169.254.20.10).
const (
	maxBlocks = 32 // also the maximum number of nodes in one network namespace
	blockBits = 22 // 1022 services
)

var firstBlock = netip.MustParseAddr("169.254.32.0")

// blockFile stores the block number across restarts, because running containers use its addresses.
const blockFile = "inside"

// addressBlock is an address range that this process holds exclusively.
type addressBlock struct {
	prefix  netip.Prefix
	lost    netip.Prefix // the node's previous block, if another process holds it
	release func()
}

// acquireBlock locks the block that this node used before, or else a free one, and routes
// its addresses to this host.
func acquireBlock(dataDir string) (*addressBlock, error) {
	file := filepath.Join(dataDir, blockFile)
	text, _ := os.ReadFile(file) // a missing or invalid file is treated as a first start
	previous, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || previous < 0 || previous >= maxBlocks {
		previous = -1
	}

	for _, number := range blockOrder(previous, routedBlocks()) {
		lock, err := lockBlock(number)
		for until := time.Now().Add(releaseWait); number == previous && err != nil && time.Now().Before(until); lock, err = lockBlock(number) {
			<-time.After(releaseWait / 100)
		}
		if errors.Is(err, fs.ErrPermission) {
			return nil, wrapSetupError(err)
		}
		if err != nil {
			continue
		}

		b := &addressBlock{prefix: blockPrefix(number), release: sync.OnceFunc(func() { lock.Close() })}
		if err := changeLocalRoute(b.prefix, netlink.RouteReplace); err != nil {
			b.release()
			return nil, wrapSetupError(err)
		}

		if number != previous {
			if previous >= 0 {
				b.lost = blockPrefix(previous)
			}
			if err := disk.WriteAtomically(file, []byte(strconv.Itoa(number)+"\n")); err != nil {
				b.release()
				return nil, fmt.Errorf("save service address block: %w", err)
			}
		}

		return b, nil
	}

	return nil, errNoBlock
}

// blockOrder returns the blocks to try. Those with a route come last: they may belong to another
// node on this host that is restarting, and whose containers still use their addresses.
func blockOrder(previous int, routed map[netip.Prefix]bool) (order []int) {
	if previous >= 0 {
		order = append(order, previous)
	}
	for _, hasRoute := range []bool{false, true} {
		for number := range maxBlocks {
			if number != previous && routed[blockPrefix(number)] == hasRoute {
				order = append(order, number)
			}
		}
	}
	return order
}

// routedBlocks returns the prefixes that are routed to this host.
func routedBlocks() map[netip.Prefix]bool {
	// Without the list, the blocks are tried in the order of their numbers.
	routes, _ := netlink.RouteListFiltered(unix.AF_INET, &netlink.Route{Table: unix.RT_TABLE_LOCAL}, netlink.RT_FILTER_TABLE)
	routed := map[netip.Prefix]bool{}
	for _, r := range routes {
		if p, err := netip.ParsePrefix(r.Dst.String()); err == nil {
			routed[p] = true
		}
	}
	return routed
}

// releaseWait is how long to wait for the previous process to release this node's block.
const releaseWait = time.Second

// lockDir holds one lock file per block. Only root can create files there.
const lockDir = "/run"

// lockBlock takes the file lock of a block. Only one process in a network namespace can hold it, and
// it is released when that process exits.
func lockBlock(number int) (*os.File, error) {
	name := fmt.Sprintf("orchd-inside-%d%s.lock", number, namespaceSuffix(1))
	f, err := os.OpenFile(filepath.Join(lockDir, name), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// namespaceSuffix names the caller's network namespace. While a node restarts, only its route reserves
// its block, so a node that cannot see that route must not compete for the same lock. The suffix is
// empty in the namespace of hostPID, where earlier releases must find the same files, and if /proc hides
// that process.
func namespaceSuffix(hostPID int) string {
	// Each namespace has its own net/dev. Another process's ns/net would need CAP_SYS_PTRACE.
	var host, own unix.Stat_t
	if unix.Stat(fmt.Sprintf("/proc/%d/net/dev", hostPID), &host) != nil || unix.Stat("/proc/thread-self/net/dev", &own) != nil || own.Ino == host.Ino {
		return ""
	}
	return fmt.Sprintf("-net%d", own.Ino)
}

func blockPrefix(number int) netip.Prefix {
	a := firstBlock.As4()
	a[2] += byte(number << (24 - blockBits))
	return netip.PrefixFrom(netip.AddrFrom4(a), blockBits)
}

// changeLocalRoute applies change to the route that makes the kernel treat p as local.
func changeLocalRoute(p netip.Prefix, change func(*netlink.Route) error) error {
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	return change(&netlink.Route{
		LinkIndex: lo.Attrs().Index, Scope: netlink.SCOPE_HOST, Table: unix.RT_TABLE_LOCAL, Type: unix.RTN_LOCAL,
		Dst: &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), 32)},
	})
}

// Remove deletes the route that Open added for the node with the given data directory, unless
// another node now holds the block.
func Remove(dataDir string) { RemoveWith(dataDir, func(netip.Prefix) {}) }

// RemoveWith is like Remove, and also calls cleanUp for the block while no node can acquire it.
func RemoveWith(dataDir string, cleanUp func(block netip.Prefix)) {
	text, err := os.ReadFile(filepath.Join(dataDir, blockFile))
	number, nerr := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || nerr != nil || number < 0 || number >= maxBlocks {
		return
	}
	lock, err := lockBlock(number)
	if err != nil {
		return
	}
	defer lock.Close()
	cleanUp(blockPrefix(number))
	changeLocalRoute(blockPrefix(number), netlink.RouteDel) // fails if the route is already gone
}

// firstAddr returns the address of the DNS server and of the listener that serves all routes.
func (b *addressBlock) firstAddr() netip.Addr { return b.prefix.Addr().Next() }

// serviceAddr returns the address of a service, or the zero Addr if it has none.
func (b *addressBlock) serviceAddr(number int) netip.Addr {
	if number < 1 || number > 1<<(32-blockBits)-3 {
		return netip.Addr{}
	}
	a := b.prefix.Addr().As4()
	at := int(a[2])<<8 | int(a[3]) + 1 + number
	a[2], a[3] = byte(at>>8), byte(at)
	return netip.AddrFrom4(a)
}
