package engine

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// Docker frees the port of a container that has ended first, and then takes longer to remove its
// network and its disk. An heir starts meanwhile. It never runs beside the one before it: Docker
// refuses a port for as long as that has a process.

// portPollInterval is the wait between two looks at the port, which is free some 60 ms after a death.
const portPollInterval = 4 * time.Millisecond

// errStartedEarly says that Docker has not let go of a port that the kernel calls free.
var errStartedEarly = errors.New("it was started before there was room")

// startInSlot starts a container when there is room for it, and an heir as soon as its port is free.
func (d *Docker) startInSlot(ctx context.Context, id string, s Spec) error {
	slotFree := make(chan error, 1)
	go func() { slotFree <- s.waitForSlot() }()
	var poll <-chan time.Time
	if s.Heir {
		poll = time.Tick(portPollInterval)
	}
	for {
		select {
		case err := <-slotFree:
			if err != nil {
				return err
			}
			return d.start(ctx, id)
		case <-poll:
		}
		if !portIsFree(s.HostIP, s.HostPort) {
			continue
		}
		err := d.start(ctx, id)
		if errors.Is(err, ErrPortTaken) {
			err = errStartedEarly
		}
		if slotErr := <-slotFree; slotErr != nil {
			return slotErr
		}
		return err
	}
}

// portIsFree says whether nobody listens at an address of this machine. It does not listen itself,
// so it is in nobody's way.
func portIsFree(ip string, port int) bool {
	addr, err := netip.ParseAddr(ip)
	if err != nil {
		return false
	}
	family, at := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: addr.As16(), Port: port})
	if addr.Is4() {
		family, at = unix.AF_INET, &unix.SockaddrInet4{Addr: addr.As4(), Port: port}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) == nil && unix.Bind(fd, at) == nil
}
