package docker

import (
	"errors"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// synTimeout can be short, because the kernel answers for a local container, usually before connect has to wait.
const synTimeout = 20 * time.Millisecond

// answersSYN reports whether a socket listens at an IPv4 address on one of this host's links. It resets the
// connection instead of completing the handshake, so the server never accepts one. This needs no privileges.
//
// The kernel holds the last ACK back for only 200 ms, so these are plain system calls, with no wait for Go's poller
// between them.
func answersSYN(to netip.AddrPort) bool {
	if !to.Addr().Is4() {
		return false
	}

	fd, err := streamSocket(unix.AF_INET)
	if err != nil {
		return false
	}
	defer unix.Close(fd)

	timeout := unix.NsecToTimeval(synTimeout.Nanoseconds())
	err = errors.Join(
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0),                     // delay the ACK
		unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}), // close with a reset
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DONTROUTE, 1),
		unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &timeout),
	)
	if err != nil {
		return false
	}

	return unix.Connect(fd, &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}) == nil
}
