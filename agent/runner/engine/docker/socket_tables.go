package docker

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"
)

// tcpListen is the state of a listening socket in /proc/net/tcp.
const tcpListen = "0A"

// listenersMaxAge bounds how long the counters can hide that one listener has replaced another.
const listenersMaxAge = 15 * time.Second

// dockerResolver is where Docker's DNS server listens in a container, for as long as the container runs.
var dockerResolver = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// socketTables reads the sockets of a process's network namespace.
//
// For each read of a TCP table, the kernel walks a hash table that all namespaces share, and that grows with the
// machine's memory. That takes milliseconds, so the listeners are kept while the namespace's counters show no change.
type socketTables struct {
	proc string // where procfs is mounted
	pid  int

	mu   sync.Mutex
	last *listenerScan
}

// listenerScan is one reading of the TCP tables, with the counters from just before it.
type listenerScan struct {
	listeners []netip.AddrPort
	counters  tcpCounters
	at        time.Time
}

// tcpCounters are cheap to read.
type tcpCounters struct {
	ipv4, ipv6  int // listeners and connections, except those in TIME_WAIT
	established int
	opened      int // connections so far, in both directions
}

func (t *socketTables) path(table string) string {
	return filepath.Join(t.proc, strconv.Itoa(t.pid), "net", table)
}

func (t *socketTables) listenScope(port int) listenScope {
	listeners, _ := t.tcpListeners() // none, if they are unknown

	scope := listensNowhere
	for _, listener := range listeners {
		if int(listener.Port()) != port {
			continue
		}
		if !listener.Addr().IsLoopback() {
			return listensOnNetwork
		}
		scope = listensOnLoopback
	}
	return scope
}

// tcpListeners returns the addresses that listen, over IPv4 and IPv6. The caller must not change the result.
func (t *socketTables) tcpListeners() ([]netip.AddrPort, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	counters, err := t.readTCPCounters()
	if err != nil {
		return nil, err
	}
	if t.last != nil && t.last.isCurrent(counters) {
		return t.last.listeners, nil
	}

	scan := &listenerScan{counters: counters, at: time.Now()}
	for table, sockets := range map[string]int{"tcp": counters.ipv4, "tcp6": counters.ipv6} {
		if sockets == 0 {
			continue
		}

		listeners, err := readListeners(t.path(table))
		if err != nil {
			return nil, err
		}
		scan.listeners = append(scan.listeners, listeners...)
	}

	t.last = scan
	return scan.listeners, nil
}

// forgetListeners makes the next call of tcpListeners read the tables.
func (t *socketTables) forgetListeners() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = nil
}

func (s *listenerScan) isCurrent(now tcpCounters) bool {
	if now == s.counters && time.Since(s.at) < listenersMaxAge {
		return true
	}

	// A container has no listener of its own while all its other sockets are established connections.
	isOwn := func(listener netip.AddrPort) bool { return listener.Addr() != dockerResolver }
	return !slices.ContainsFunc(s.listeners, isOwn) && now.ipv4+now.ipv6-now.established == len(s.listeners)
}

func (t *socketTables) readTCPCounters() (tcpCounters, error) {
	proc, procErr := procfs.NewFS(t.proc)
	namespace, namespaceErr := procfs.NewFS(filepath.Join(t.proc, strconv.Itoa(t.pid)))
	if err := errors.Join(procErr, namespaceErr); err != nil {
		return tcpCounters{}, err
	}

	ipv4, err := namespace.NetSockstat()
	if err != nil {
		return tcpCounters{}, err
	}
	ipv6, err := namespace.NetSockstat6()
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel may have no IPv6
		return tcpCounters{}, err
	}

	process, err := proc.Proc(t.pid)
	if err != nil {
		return tcpCounters{}, err
	}
	snmp, err := process.Snmp()
	if err != nil {
		return tcpCounters{}, err
	}
	if slices.Contains([]*float64{snmp.CurrEstab, snmp.ActiveOpens, snmp.PassiveOpens}, nil) {
		return tcpCounters{}, fmt.Errorf("%s lacks the counters of TCP", t.path("snmp"))
	}

	return tcpCounters{
		ipv4: socketsInUse(ipv4, "TCP"), ipv6: socketsInUse(ipv6, "TCP6"),
		established: int(*snmp.CurrEstab), opened: int(*snmp.ActiveOpens + *snmp.PassiveOpens),
	}, nil
}

func socketsInUse(stat *procfs.NetSockstat, protocol string) int {
	if stat == nil {
		return 0
	}

	for _, p := range stat.Protocols {
		if p.Protocol == protocol {
			return p.InUse
		}
	}
	return 0
}

// readListeners reads a TCP table. The kernel lists listeners first, so the connections, of which there may be many
// thousands, are not read.
func readListeners(table string) (listeners []netip.AddrPort, err error) {
	for fields, err := range readSocketTable(table) { // number, local address, remote address, state, and more
		if err != nil {
			return nil, err
		}
		if len(fields) < 4 || fields[3] != tcpListen {
			break
		}

		listener, err := parseSocketAddr(fields[1])
		if err != nil {
			return nil, err
		}
		listeners = append(listeners, listener)
	}
	return listeners, nil
}

// readSocketTable yields the fields of each socket in a table of /proc/net, and then any error.
func readSocketTable(table string) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		file, err := os.Open(table)
		if err != nil {
			yield(nil, err)
			return
		}
		defer file.Close()

		lines := bufio.NewScanner(file)
		lines.Scan() // the header

		for lines.Scan() {
			if !yield(strings.Fields(lines.Text()), nil) {
				return
			}
		}
		if err := lines.Err(); err != nil {
			yield(nil, err)
		}
	}
}

// parseSocketAddr parses ADDRESS:PORT in hexadecimal. The address is printed as words of 32 bits in the byte order of
// the host.
func parseSocketAddr(text string) (netip.AddrPort, error) {
	addrText, portText, _ := strings.Cut(text, ":")
	words, addrErr := hex.DecodeString(addrText)
	port, portErr := strconv.ParseUint(portText, 16, 16)
	if addrErr != nil || portErr != nil || (len(words) != 4 && len(words) != 16) {
		return netip.AddrPort{}, fmt.Errorf("invalid socket address %q", text)
	}

	var bytes []byte
	for word := range slices.Chunk(words, 4) {
		bytes = binary.NativeEndian.AppendUint32(bytes, binary.BigEndian.Uint32(word))
	}

	addr, _ := netip.AddrFromSlice(bytes)
	return netip.AddrPortFrom(addr.Unmap(), uint16(port)), nil
}
