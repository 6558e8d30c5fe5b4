package systemd

import (
	"context"
	"net"
	"time"
)

// Deprecated: Use [InheritedSockets].
func Held() Sockets { return InheritedSockets() }

// Deprecated: Use [StoreSocket].
func Keep(l net.Listener, held Sockets) error { return StoreSocket(l, held) }

// Deprecated: Use [Sockets.DropUnwanted].
func (s Sockets) Forget(wanted ...string) Sockets { return s.DropUnwanted(wanted...) }

// Deprecated: Use [Sockets.WithListeners].
func (s Sockets) With(open ...net.Listener) (Sockets, func(), error) { return s.WithListeners(open...) }

// Deprecated: Use [SocketsFromFDs].
func Given(fds []int, names []string) Sockets { return SocketsFromFDs(fds, names) }

// Deprecated: Use [Sockets.UnwantedAddrs].
func (s Sockets) Strays(wanted ...string) []string { return s.UnwantedAddrs(wanted...) }

// Deprecated: Use [NotifyEnv].
func Told() []string { return NotifyEnv() }

// Deprecated: Use [SetNotifyEnv].
func Hear(env []string) { SetNotifyEnv(env) }

// Deprecated: Use [SetMainPID].
func HandOver(pid int) { SetMainPID(pid) }

// Deprecated: Use [Supervised].
func Watched() bool { return Supervised() }

// Deprecated: Use [CheckRestartPolicy].
func Restarts(ctx context.Context) error { return CheckRestartPolicy(ctx) }

// Deprecated: Use [PingWatchdog].
func Alive() { PingWatchdog() }

// Deprecated: Use [WatchdogTimeout].
func Watch() time.Duration { return WatchdogTimeout() }
