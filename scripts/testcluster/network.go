package testcluster

import (
	"errors"
	"fmt"
	"math/rand/v2"

	"golang.org/x/sys/unix"
)

// ReserveNetwork returns the first three octets of a loopback network, such as 127.65.12. No other
// call on this machine returns the same network until this process exits.
func ReserveNetwork() string {
	for {
		if network := fmt.Sprintf("127.%d.%d", 10+rand.IntN(240), rand.IntN(256)); tryReserve(network) {
			return network
		}
	}
}

// tryReserve binds an abstract socket with the network's name. The socket stays open, so the kernel
// releases the name when the process exits for any reason.
func tryReserve(network string) bool {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrUnix{Name: "@orch-test-network-" + network})
	}
	if errors.Is(err, unix.EADDRINUSE) {
		unix.Close(fd)
		return false
	}
	if err != nil {
		panic(fmt.Errorf("reserve network %s: %w", network, err))
	}
	return true
}
