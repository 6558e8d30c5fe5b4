package docker

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"orch/agent/runner/engine"
)

// When Docker removes an exited container, it frees the port first and then takes longer to remove
// the network and the file system. With StartWhenPortFree, the replacement starts during that time.
// It never overlaps with the old container, because Docker refuses the port for as long as that has
// a process.

// portPollInterval is the time between checks of the port, which is free about 60 ms after an exit.
const portPollInterval = 4 * time.Millisecond

// errStartedEarly means that Docker still holds a port that the kernel reports as free.
var errStartedEarly = errors.New("started before Docker had released the port")

// startInSlot starts a container when WaitForSlot returns or, with StartWhenPortFree, as soon as
// its port is free.
func (d *Engine) startInSlot(ctx context.Context, id string, s engine.Spec) error {
	slotFree := make(chan error, 1)
	go func() { slotFree <- s.AwaitSlot() }()

	var poll <-chan time.Time
	if s.StartWhenPortFree {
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
		if errors.Is(err, engine.ErrPortTaken) {
			err = errStartedEarly
		}

		if slotErr := <-slotFree; slotErr != nil {
			return slotErr
		}

		return err
	}
}

// portIsFree reports whether nothing listens on a local address. It only binds and does not listen,
// so it cannot block another listener.
func portIsFree(ip string, port int) bool {
	addr, err := netip.ParseAddr(ip)
	if err != nil {
		return false
	}
	family, at := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: addr.As16(), Port: port})
	if addr.Is4() {
		family, at = unix.AF_INET, &unix.SockaddrInet4{Addr: addr.As4(), Port: port}
	}
	fd, err := streamSocket(family)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) == nil && unix.Bind(fd, at) == nil
}
