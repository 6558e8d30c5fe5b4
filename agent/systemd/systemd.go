// Package systemd is what a node has to do with the service manager that started it: ports
// that stay open while the node is restarted, and word of how the node is.
//
// Without systemd nothing here does anything. It reads the environment, as its protocol
// wants it, and nothing else.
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

// Sockets are listening sockets that the service manager holds, also while nobody accepts.
type Sockets []*os.File

// Held are those that this process was given, by a socket unit or by the process before it
// (Keep). It is asked once.
func Held() Sockets { return activation.Files(true) }

// Listen returns a listener on the socket that is held for addr, or nil where there is none.
// To close the listener does not close the port.
func (s Sockets) Listen(addr string) (net.Listener, error) {
	for _, f := range s {
		l, err := net.FileListener(f)
		if err != nil {
			return nil, fmt.Errorf("socket %s of the service manager: %w", f.Name(), err)
		}
		if addrMatches(l.Addr(), addr) {
			return l, nil
		}
		l.Close()
	}
	return nil, nil
}

// Keep gives the service manager a listening socket, to hold it over a restart of this
// service; with its end it lets go of it (FileDescriptorStoreMax= of the unit). What is in
// held it has already.
func Keep(l net.Listener, held Sockets) error {
	notifySocket := os.Getenv("NOTIFY_SOCKET")
	tcp, ok := l.(*net.TCPListener)
	if notifySocket == "" || !ok || held.hasSocketFor(l.Addr().String()) {
		return nil
	}
	sock, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("keep %s open: %w", l.Addr(), err)
	}
	defer unix.Close(sock)
	raw, err := tcp.SyscallConn() // not File, whose Fd would have accepts block
	if err != nil {
		return fmt.Errorf("keep %s open: %w", l.Addr(), err)
	}
	if cerr := raw.Control(func(fd uintptr) {
		err = unix.Sendmsg(sock, []byte("FDSTORE=1\nFDNAME="+storedFDName), unix.UnixRights(int(fd)), &unix.SockaddrUnix{Name: notifySocket}, 0)
	}); cerr != nil || err != nil {
		return fmt.Errorf("keep %s open: %w", l.Addr(), errors.Join(cerr, err))
	}
	return nil
}

// storedFDName is the name of the sockets that were given by Keep.
const storedFDName = "public"

// Forget has the service manager let go of what Keep gave it, where one of these is at none
// of the addresses wanted: a port that is open and never answered is worse than one that is
// shut. The others are given again.
func (s Sockets) Forget(wanted ...string) Sockets {
	stale := slices.ContainsFunc(s, func(f *os.File) bool {
		return f.Name() == storedFDName && !slices.ContainsFunc(wanted, Sockets{f}.hasSocketFor)
	})
	if !stale {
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

// releaseTimeout bounds the wait for the service manager, which answers nothing.
const releaseTimeout = 2 * time.Second

// waitUntilFree returns when others may listen at addrs.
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

// hasSocketFor says whether a socket is held for addr.
func (s Sockets) hasSocketFor(addr string) bool {
	l, err := s.Listen(addr)
	if l == nil || err != nil {
		return false
	}
	l.Close()
	return true
}

// addrMatches says whether who listens at have is reached at want, host:port.
func addrMatches(have net.Addr, want string) bool {
	at, ok := have.(*net.TCPAddr)
	host, port, err := net.SplitHostPort(want)
	if !ok || err != nil || strconv.Itoa(at.Port) != port {
		return false
	}
	return at.IP.IsUnspecified() || at.IP.Equal(net.ParseIP(host))
}

// Ready says that the service has started, and what there is to say of it.
func Ready(status string) { notify(daemon.SdNotifyReady, "STATUS="+singleLine(status)) }

// Status says something of the service, for `systemctl status`.
func Status(status string) { notify("STATUS=" + singleLine(status)) }

// Stopping says that the service is about to end.
func Stopping() { notify(daemon.SdNotifyStopping) }

// Alive says that the service does not hang. It wants to be said once in Watch.
func Alive() { notify(daemon.SdNotifyWatchdog) }

// Watch is how long the service manager goes without Alive; 0 is for ever.
func Watch() time.Duration {
	d, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		return 0 // an environment that systemd does not make
	}
	return d
}

// notify has nobody to tell a failure to.
func notify(assignments ...string) { daemon.SdNotify(false, strings.Join(assignments, "\n")) }

func singleLine(s string) string { return strings.ReplaceAll(s, "\n", "; ") }
