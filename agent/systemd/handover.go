package systemd

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// With are the held sockets and those of listeners that were opened since: what the next
// process of this service needs, which the service manager does not start. Who gets them
// closes the copies that are not held, by done.
func (s Sockets) With(open ...net.Listener) (all Sockets, done func(), err error) {
	all = slices.Clone(s)
	done = func() {
		for _, f := range all[len(s):] {
			f.Close()
		}
	}
	for _, l := range open {
		tcp, ok := l.(syscall.Conn)
		if !ok || s.hasSocketFor(l.Addr().String()) {
			continue
		}
		raw, err := tcp.SyscallConn() // as in Keep
		if err != nil {
			return all, done, fmt.Errorf("hand over %s: %w", l.Addr(), err)
		}
		fd := -1
		if cerr := raw.Control(func(at uintptr) { fd, err = unix.FcntlInt(at, unix.F_DUPFD_CLOEXEC, 0) }); cerr != nil || err != nil {
			return all, done, fmt.Errorf("hand over %s: %w, %w", l.Addr(), cerr, err)
		}
		all = append(all, os.NewFile(uintptr(fd), storedFDName))
	}
	return all, done, nil
}

// Names of sockets, which say who holds them.
func (s Sockets) Names() []string {
	names := make([]string, len(s))
	for i, f := range s {
		names[i] = f.Name()
	}
	return names
}

// Given are sockets that have come from the process before, with their Names.
func Given(fds []int, names []string) (s Sockets) {
	for i, fd := range fds {
		name := storedFDName
		if i < len(names) {
			name = names[i]
		}
		s = append(s, os.NewFile(uintptr(fd), name))
	}
	return s
}

// Strays are the addresses of sockets given by Keep that are at none of those wanted.
func (s Sockets) Strays(wanted ...string) (addrs []string) {
	for _, f := range s {
		if f.Name() != storedFDName || slices.ContainsFunc(wanted, Sockets{f}.hasSocketFor) {
			continue
		}
		if l, err := net.FileListener(f); err == nil {
			addrs = append(addrs, l.Addr().String())
			l.Close()
		}
	}
	return addrs
}

// notifyEnvVars is what the service manager says in the environment of the process that it watches.
var notifyEnvVars = []string{"NOTIFY_SOCKET", "WATCHDOG_USEC"}

// Told is that, for the next process, which takes it by Hear.
func Told() (env []string) {
	for _, name := range notifyEnvVars {
		if v := os.Getenv(name); v != "" {
			env = append(env, name+"="+v)
		}
	}
	return env
}

// Hear takes what the process before was Told.
func Hear(env []string) {
	os.Unsetenv("WATCHDOG_PID") // was that one's
	for _, e := range env {
		if name, v, ok := strings.Cut(e, "="); ok && slices.Contains(notifyEnvVars, name) {
			os.Setenv(name, v)
		}
	}
}

// HandOver says that another process is the service from now on. What this one says later is
// not heard.
func HandOver(pid int) { notify("MAINPID=" + strconv.Itoa(pid)) }
