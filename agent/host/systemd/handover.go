package systemd

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// WithListeners returns s plus duplicates of the listeners' sockets that are not already in s.
// These are the sockets for a successor process that systemd does not start itself. The caller must
// call done to close the duplicates.
func (s Sockets) WithListeners(listeners ...net.Listener) (all Sockets, done func(), err error) {
	s = s.withoutReleased()
	all = slices.Clone(s)
	done = func() {
		for _, f := range all[len(s):] {
			f.Close()
		}
	}

	for _, l := range listeners {
		tcp, ok := l.(syscall.Conn)
		if !ok || s.hasSocketFor(l.Addr().String()) {
			continue
		}

		raw, err := tcp.SyscallConn() // not File; see StoreSocket
		if err != nil {
			return all, done, fmt.Errorf("hand over %s: %w", l.Addr(), err)
		}

		fd := -1
		cerr := raw.Control(func(src uintptr) { fd, err = unix.FcntlInt(src, unix.F_DUPFD_CLOEXEC, 0) })
		if errors.Is(cerr, net.ErrClosed) { // by Release
			continue
		}
		if cerr != nil || err != nil {
			return all, done, fmt.Errorf("hand over %s: %w", l.Addr(), errors.Join(cerr, err))
		}
		all = append(all, os.NewFile(uintptr(fd), storedFDName))
	}

	return all, done, nil
}

// Names returns the names of the sockets, which show whether each comes from a socket unit or from
// StoreSocket.
func (s Sockets) Names() []string {
	names := make([]string, len(s))
	for i, f := range s {
		names[i] = f.Name()
	}
	return names
}

// SocketsFromFDs wraps the sockets received from the predecessor process, with their Names.
func SocketsFromFDs(fds []int, names []string) (s Sockets) {
	for i, fd := range fds {
		name := storedFDName
		if i < len(names) {
			name = names[i]
		}
		s = append(s, os.NewFile(uintptr(fd), name))
	}
	return s
}

// UnwantedAddrs returns the addresses of the stored sockets that match none of the wanted
// addresses.
func (s Sockets) UnwantedAddrs(wanted ...string) (addrs []string) {
	for _, f := range s {
		if !isUnwanted(f, wanted) {
			continue
		}
		if l, err := net.FileListener(f); err == nil {
			addrs = append(addrs, l.Addr().String())
			l.Close()
		}
	}
	return addrs
}

// notifyEnvVars are the environment variables that systemd sets for the process that it supervises.
var notifyEnvVars = []string{"NOTIFY_SOCKET", "WATCHDOG_USEC"}

// NotifyEnv returns the environment variables that a successor process must pass to SetNotifyEnv.
func NotifyEnv() (env []string) {
	for _, name := range notifyEnvVars {
		if v := os.Getenv(name); v != "" {
			env = append(env, name+"="+v)
		}
	}
	return env
}

// SetNotifyEnv sets the variables from the predecessor's NotifyEnv.
func SetNotifyEnv(env []string) {
	os.Unsetenv("WATCHDOG_PID") // it names the predecessor
	for _, e := range env {
		if name, v, ok := strings.Cut(e, "="); ok && slices.Contains(notifyEnvVars, name) {
			os.Setenv(name, v)
		}
	}
}

// SetMainPID makes pid the main process of the service. systemd ignores later notifications from
// this process.
func SetMainPID(pid int) { notify("MAINPID=" + strconv.Itoa(pid)) }
