package docker

import (
	"context"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// listensInOtherNamespace reports whether the process behind a Unix socket is known to be in another
// network namespace.
func listensInOtherNamespace(ctx context.Context, socket string) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return false
	}
	defer conn.Close()
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return false
	}
	var peer *unix.Ucred
	readPeer := func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }
	if raw.Control(readPeer) != nil || err != nil {
		return false
	}
	theirs, theirErr := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", peer.Pid))
	ours, ourErr := os.Readlink("/proc/thread-self/ns/net")
	return theirErr == nil && ourErr == nil && theirs != ours
}
