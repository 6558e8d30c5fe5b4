package inside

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
)

// The blocks lie from 169.254.32.0 to 169.254.159.255: link-local, so that no router passes them on,
// and apart from what clouds and others have there (169.254.169.254, 169.254.20.10).
const (
	maxBlocks = 32 // as many nodes can be on one machine
	blockBits = 22 // 1022 services
)

var firstBlock = netip.MustParseAddr("169.254.32.0")

// blockFile remembers the number of the block, for containers know its addresses.
const blockFile = "inside"

// addressBlock is a range of addresses that this process alone has.
type addressBlock struct {
	prefix  netip.Prefix
	release func()
}

// acquireBlock takes the block that this node had, or the first that is free, and has the kernel keep its
// addresses on this machine.
func acquireBlock(dataDir string) (*addressBlock, error) {
	file := filepath.Join(dataDir, blockFile)
	text, _ := os.ReadFile(file) // none, or no number: as on the first day
	previous, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil || previous < 0 || previous >= maxBlocks {
		previous = -1
	}
	for attempt := -1; attempt < maxBlocks; attempt++ {
		number := attempt
		if attempt < 0 {
			number = previous
		}
		if number < 0 {
			continue
		}
		lock, err := lockBlock(number)
		for until := time.Now().Add(releaseWait); attempt < 0 && err != nil && time.Now().Before(until); lock, err = lockBlock(number) {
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
			if err := os.WriteFile(file, []byte(strconv.Itoa(number)+"\n"), 0o600); err != nil {
				b.release()
				return nil, fmt.Errorf("remember the addresses of services: %w", err)
			}
		}
		return b, nil
	}
	return nil, errNoBlock
}

// releaseWait is what the process before gets to give this node's block back.
const releaseWait = time.Second

// lockDir has a file for each block, where nobody but root can make one.
const lockDir = "/run"

// lockBlock is what only one process of this machine can have at a time: the lock of a file, which
// ends with it.
func lockBlock(number int) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(lockDir, fmt.Sprintf("orchd-inside-%d.lock", number)), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func blockPrefix(number int) netip.Prefix {
	a := firstBlock.As4()
	a[2] += byte(number << (24 - blockBits))
	return netip.PrefixFrom(netip.AddrFrom4(a), blockBits)
}

// changeLocalRoute changes what the kernel takes for its own.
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

// Remove takes back what Open has told the kernel for the node of that folder, where no other one
// has the block by now.
func Remove(dataDir string) {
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
	changeLocalRoute(blockPrefix(number), netlink.RouteDel) // fails where it has gone
}

// firstAddr is the address of the DNS server and of the door to all routes.
func (b *addressBlock) firstAddr() netip.Addr { return b.prefix.Addr().Next() }

// serviceAddr is the address of a service; invalid where it has none.
func (b *addressBlock) serviceAddr(number int) netip.Addr {
	if number < 1 || number > 1<<(32-blockBits)-3 {
		return netip.Addr{}
	}
	a := b.prefix.Addr().As4()
	at := int(a[2])<<8 | int(a[3]) + 1 + number
	a[2], a[3] = byte(at>>8), byte(at)
	return netip.AddrFrom4(a)
}
