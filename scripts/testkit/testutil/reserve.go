package testutil

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Reserved ports lie above those that orch gives to containers (8000 to 8999), and below those that
// orchctl suggests (from 30000) and those that the kernel assigns (from 32768).
const (
	firstReservedPort = 20000
	reservedPorts     = 10000
)

// ReserveNetwork returns the first three octets of a loopback network, such as 127.65.12. No other
// call on this machine returns the same network until this process exits.
func ReserveNetwork() string {
	network := func(i int) string { return fmt.Sprintf("127.%d.%d", 10+i/256, i%256) }
	return network(pick("network", 240*256, func(i int) bool { return tryReserve("network", network(i)) }))
}

// ReservePort returns a TCP and UDP port that is unused on all addresses, for a program that binds
// 0.0.0.0 or an address that tests share. It is reserved until this process exits.
func ReservePort() int {
	return firstReservedPort + pick("port", reservedPorts, func(i int) bool { return tryReservePort(firstReservedPort + i) })
}

// ReserveAddr returns a loopback address with a port, such as 127.65.12.1:20417, which is reserved
// until this process exits. It refuses connections unless the test listens on it, so it also serves
// as the address of a server that is down.
func ReserveAddr() string {
	return net.JoinHostPort(ReserveNetwork()+".1", strconv.Itoa(ReservePort()))
}

// ReserveSubnet returns the first three octets of a private /24, such as 10.165.12, for a bridge or a
// veth pair on this machine. It is reserved until this process exits.
func ReserveSubnet() string {
	subnet := func(i int) string { return fmt.Sprintf("10.%d.%d", 100+i/256, i%256) }
	return subnet(pick("subnet", 100*256, func(i int) bool { return tryReserveSubnet(subnet(i)) }))
}

// ReserveServiceBlock returns the number of one of a machine's 32 blocks of service addresses, for a
// node that does not avoid those of others. Nodes take blocks from the first on, so it is among the last.
func ReserveServiceBlock() (number int, release func()) {
	const first, count = 20, 12
	var lock net.Listener
	number = first + pick("block of service addresses", count, func(i int) bool {
		var err error
		lock, err = net.Listen("unix", fmt.Sprint("@orch-test-block-", first+i))
		return err == nil
	})
	return number, func() { lock.Close() }
}

// pick returns a number below count that take accepts. It starts at random, so that a process rarely
// gets what an earlier one has just released, and what its children may still be using.
func pick(kind string, count int, take func(int) bool) int {
	start := rand.IntN(count)
	for i := range count {
		if candidate := (start + i) % count; take(candidate) {
			return candidate
		}
	}
	panic("reserve a " + kind + ": all are in use")
}

func tryReservePort(port int) bool {
	if !tryReserve("port", strconv.Itoa(port)) {
		return false
	}
	// A child that is forked now would keep the port bound until it calls exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	tcp, err := net.ListenTCP("tcp", &net.TCPAddr{Port: port})
	if err != nil {
		return false
	}
	defer tcp.Close()
	udp, err := net.ListenUDP("udp", &net.UDPAddr{Port: port})
	if err != nil {
		return false
	}
	defer udp.Close()
	return true
}

// tryReserveSubnet refuses a subnet in which an interface has an address, such as the bridge of a
// test that was killed.
func tryReserveSubnet(subnet string) bool {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		panic(fmt.Errorf("reserve subnet %s: %w", subnet, err))
	}
	inUse := slices.ContainsFunc(addrs, func(a net.Addr) bool { return strings.HasPrefix(a.String(), subnet+".") })
	return !inUse && tryReserve("subnet", subnet)
}

// tryReserve binds an abstract socket with that name. The socket stays open, so the kernel releases
// the name when the process exits for any reason.
func tryReserve(kind, name string) bool {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrUnix{Name: "@orch-test-" + kind + "-" + name})
	}
	if errors.Is(err, unix.EADDRINUSE) {
		unix.Close(fd)
		return false
	}
	if err != nil {
		panic(fmt.Errorf("reserve %s %s: %w", kind, name, err))
	}
	return true
}
