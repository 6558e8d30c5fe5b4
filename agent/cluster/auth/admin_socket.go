package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

type socketUserKey struct{}

// WithSocketUser adds the name of the user at the other end of the admin socket to ctx.
func WithSocketUser(ctx context.Context, c net.Conn) context.Context {
	u, ok := c.(*net.UnixConn)
	if !ok {
		return ctx
	}

	name := "unknown user"
	raw, err := u.SyscallConn()
	if err != nil {
		return ctx
	}

	raw.Control(func(fd uintptr) {
		cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		if err != nil {
			return
		}
		name = "uid " + strconv.Itoa(int(cred.Uid))
		if account, err := user.LookupId(strconv.Itoa(int(cred.Uid))); err == nil {
			name = account.Username
		}
	})

	return context.WithValue(ctx, socketUserKey{}, name)
}

// ListenSocket opens the admin socket for this user and, if it exists, a group. It replaces a
// socket left by a killed daemon, but not one that is in use.
func ListenSocket(path, group string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("--socket: %w", err)
	}

	c, err := net.Dial("unix", path)
	switch {
	case err == nil:
		c.Close()
		return nil, fmt.Errorf("--socket %q: another orchd is listening there: stop it, or choose another path", path)
	case errors.Is(err, syscall.ECONNREFUSED) && isSocket(path): // left by a killed daemon
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("--socket: %w", err)
		}
	}

	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("--socket: %w", err)
	}

	// Until the chmod, the umask keeps other users out: connecting needs write permission.
	if err := cmp.Or(os.Chmod(path, 0o600), grantGroupAccess(path, group)); err != nil {
		l.Close()
		return nil, fmt.Errorf("--socket: %w", err)
	}

	return l, nil
}

func isSocket(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode()&os.ModeSocket != 0
}

// grantGroupAccess lets a group use the socket. If the group does not exist, only this user can.
func grantGroupAccess(path, group string) error {
	g, err := user.LookupGroup(group)
	if group == "" || err != nil {
		return nil
	}
	gid, err := strconv.Atoi(g.Gid)
	if err != nil {
		return err
	}
	if err := os.Chown(path, -1, gid); err != nil {
		return fmt.Errorf("change its group to %s: %w; choose another with --socket-group, or none with --socket-group ''", group, err)
	}
	return os.Chmod(path, 0o660)
}
