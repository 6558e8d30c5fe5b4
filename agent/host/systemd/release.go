package systemd

import (
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// Release closes a listener and also its port, although systemd and s may have the socket too. systemd
// then drops it from its store. It leaves the port of a socket unit open, and returns false.
func (s Sockets) Release(l net.Listener) bool {
	all, done, err := s.WithListeners(l)
	defer done()
	i := slices.IndexFunc(all, func(f *os.File) bool { return Sockets{f}.hasSocketFor(l.Addr().String()) })
	if err != nil || i < 0 || all[i].Name() != storedFDName {
		return false
	}
	l.Close()
	withFD(all[i], func(fd int) { unix.Shutdown(fd, unix.SHUT_RDWR) }) // cannot fail on a listening socket
	return true
}

// withoutReleased returns the sockets that still listen.
func (s Sockets) withoutReleased() Sockets {
	return slices.DeleteFunc(slices.Clone(s), func(f *os.File) (released bool) {
		withFD(f, func(fd int) {
			listens, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN)
			released = err == nil && listens == 0
		})
		return released
	})
}

// withFD does nothing if f is closed. It avoids File.Fd; see StoreSocket.
func withFD(f *os.File, use func(fd int)) {
	if raw, err := f.SyscallConn(); err == nil {
		raw.Control(func(fd uintptr) { use(int(fd)) })
	}
}
