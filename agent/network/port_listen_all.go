package network

import (
	"context"
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"

	"orch/agent/host/systemd"
	"orch/proxy"
)

// ListenOnAll opens the port of addr on all addresses. SO_REUSEPORT lets the service addresses keep
// their own listeners on that port, which the kernel prefers. So service discovery and the isolation
// of projects work as without --listen-all.
func ListenOnAll(inherited systemd.Sockets, addr string) (net.Listener, error) {
	_, port, _ := net.SplitHostPort(addr) // checked by Validate
	l, err := inherited.Listen(":" + port)
	if err != nil {
		return nil, err
	}

	if tcp, ok := l.(*net.TCPListener); ok { // a socket unit may have opened it without the option
		raw, err := tcp.SyscallConn()
		if err == nil {
			err = setReusePort(raw)
		}
		if err != nil {
			return nil, errors.Join(err, l.Close())
		}
		return proxy.InheritedListener{Listener: l}, nil
	}

	// Without this check, another server that sets the option would silently get some of the clients.
	exclusive, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}

	ReleasePort(exclusive)
	return proxy.ListenWith(context.Background(), ":"+port, setReusePort)
}

// ReleasePort closes a listener so that its port is free at once. After Close alone, a child process that is
// just starting keeps it until its exec.
func ReleasePort(l net.Listener) {
	defer l.Close()
	socket, ok := l.(*net.TCPListener)
	if !ok {
		return // an inherited socket must keep listening
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_RDWR) })
	}
}

func setReusePort(raw syscall.RawConn) (err error) {
	cerr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
	return errors.Join(cerr, err)
}
