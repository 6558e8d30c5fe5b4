// Package systemd integrates a node with the service manager that started it. It keeps ports open
// across restarts and sends status notifications.
//
// Without systemd, the package does nothing. It takes its configuration from the environment, as
// the systemd protocols require.
package systemd

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/activation"
	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"
)

// Sockets are listening sockets that systemd keeps open, even while no process accepts on them.
type Sockets []*os.File

// InheritedSockets returns the sockets that systemd passed to this process, from a socket unit or
// from an earlier call to StoreSocket. Call it only once.
func InheritedSockets() Sockets { return activation.Files(true) }

// Listen returns a listener on the socket for addr, or nil if there is none. Closing the listener
// does not close the port.
func (s Sockets) Listen(addr string) (net.Listener, error) {
	for _, f := range s.withoutReleased() {
		l, err := net.FileListener(f)
		if err != nil {
			return nil, fmt.Errorf("socket %s from systemd: %w", f.Name(), err)
		}
		if addrMatches(l.Addr(), addr) {
			return l, nil
		}
		l.Close()
	}
	return nil, nil
}

// StoreSocket puts a listening socket into systemd's file descriptor store, which keeps it open
// across restarts and releases it when the service stops (see FileDescriptorStoreMax= in the unit).
// It does nothing if the socket is already among the inherited ones.
func StoreSocket(l net.Listener, inherited Sockets) error {
	notifySocket := os.Getenv("NOTIFY_SOCKET")
	tcp, ok := l.(*net.TCPListener)
	if notifySocket == "" || !ok || inherited.hasSocketFor(l.Addr().String()) {
		return nil
	}

	sock, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("keep %s open: %w", l.Addr(), err)
	}
	defer unix.Close(sock)

	raw, err := tcp.SyscallConn() // not File, whose Fd method would put the socket into blocking mode
	if err != nil {
		return fmt.Errorf("keep %s open: %w", l.Addr(), err)
	}
	if cerr := raw.Control(func(fd uintptr) {
		err = unix.Sendmsg(sock, []byte("FDSTORE=1\nFDNAME="+storedFDName), unix.UnixRights(int(fd)),
			&unix.SockaddrUnix{Name: notifySocket}, 0)
	}); cerr != nil || err != nil {
		return fmt.Errorf("keep %s open: %w", l.Addr(), errors.Join(cerr, err))
	}

	return nil
}

// storedFDName is the name of the sockets that StoreSocket stores.
const storedFDName = "public"

// DropUnwanted removes all stored sockets from systemd's store if any of them matches none of the
// wanted addresses, because an open port that never responds is worse than a closed one. It returns
// the remaining sockets. The caller must store the wanted ones again.
func (s Sockets) DropUnwanted(wanted ...string) Sockets {
	if !slices.ContainsFunc(s, func(f *os.File) bool { return isUnwanted(f, wanted) }) {
		return s
	}
	var closedAddrs []string
	remaining := slices.DeleteFunc(slices.Clone(s), func(f *os.File) bool {
		if f.Name() != storedFDName {
			return false
		}
		if l, err := net.FileListener(f); err == nil {
			closedAddrs = append(closedAddrs, l.Addr().String())
			l.Close()
		}
		return f.Close() == nil
	})
	notify("FDSTOREREMOVE=1", "FDNAME="+storedFDName)
	waitUntilFree(closedAddrs, time.Now().Add(releaseTimeout))
	return remaining
}

// isUnwanted reports whether f is a stored socket for none of the wanted addresses. A socket on all
// addresses does not count for a specific one, or a port that was widened once would stay so.
func isUnwanted(f *os.File, wanted []string) bool {
	return f.Name() == storedFDName && !slices.ContainsFunc(wanted, func(addr string) bool {
		host, port, _ := net.SplitHostPort(addr) // an invalid address matches no socket
		wantsAll := host == "" || net.ParseIP(host).IsUnspecified()
		return Sockets{f}.hasSocketFor(addr) && Sockets{f}.hasSocketFor(":"+port) == wantsAll
	})
}

// releaseTimeout limits the wait for systemd to close the sockets, which it does not acknowledge.
const releaseTimeout = 2 * time.Second

// waitUntilFree waits until addrs can be bound again, or until the deadline.
func waitUntilFree(addrs []string, deadline time.Time) {
	for _, addr := range addrs {
		for time.Now().Before(deadline) {
			if l, err := net.Listen("tcp", addr); err == nil {
				l.Close()
				break
			}
			<-time.After(10 * time.Millisecond)
		}
	}
}

// hasSocketFor reports whether s contains a socket for addr.
func (s Sockets) hasSocketFor(addr string) bool {
	l, err := s.Listen(addr)
	if l == nil || err != nil {
		return false
	}
	l.Close()
	return true
}

// addrMatches reports whether a listener on have receives the connections to want, a host:port.
func addrMatches(have net.Addr, want string) bool {
	addr, ok := have.(*net.TCPAddr)
	host, port, err := net.SplitHostPort(want)
	if !ok || err != nil || strconv.Itoa(addr.Port) != port {
		return false
	}
	return addr.IP.IsUnspecified() || addr.IP.Equal(net.ParseIP(host))
}

// Ready notifies systemd that the service has started, and sets its status text.
func Ready(status string) { notify(daemon.SdNotifyReady, "STATUS="+singleLine(status)) }

// Status sets the status text that `systemctl status` shows.
func Status(status string) { notify("STATUS=" + singleLine(status)) }

// Stopping notifies systemd that the service is shutting down.
func Stopping() { notify(daemon.SdNotifyStopping) }

// ExtendTimeout asks systemd to wait at least d from now before it kills a service that is stopping.
func ExtendTimeout(d time.Duration) {
	notify("EXTEND_TIMEOUT_USEC=" + strconv.FormatInt(d.Microseconds(), 10))
}

// PingWatchdog notifies systemd that the service is responsive. Call it at least once per
// WatchdogTimeout.
func PingWatchdog() { notify(daemon.SdNotifyWatchdog) }

// WatchdogTimeout returns how long systemd waits for PingWatchdog, or 0 if the watchdog is
// disabled.
func WatchdogTimeout() time.Duration {
	d, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		return 0 // systemd never sets invalid values
	}
	return d
}

// notify sends a notification to systemd. It ignores errors, because there is nowhere to report
// them.
func notify(assignments ...string) { daemon.SdNotify(false, strings.Join(assignments, "\n")) }

func singleLine(s string) string { return strings.ReplaceAll(s, "\n", "; ") }
