package certificates

import (
	"context"
	"log/slog"
	"net"
	"os"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"orch/agent/cluster"
	"orch/agent/host/systemd"
	"orch/fsm"
	"orch/proxy"
	"orch/scripts/testkit/testutil"
)

func TestPortClosesIfTheAPIWasTurnedOffDuringARestart(t *testing.T) {
	l, err := net.Listen("tcp", testutil.ReserveAddr())
	if err != nil {
		t.Fatal(err)
	}
	fd := -1
	raw, _ := l.(*net.TCPListener).SyscallConn()
	raw.Control(func(src uintptr) { fd, _ = unix.FcntlInt(src, unix.F_DUPFD_CLOEXEC, 0) })
	l.Close()
	stored := os.NewFile(uintptr(fd), "public") // as systemd passes it
	defer stored.Close()
	h := &Listener{Addr: l.Addr().String(), Sockets: systemd.Sockets{stored}, Proxy: proxy.New(proxy.Config{}, nil, nil), Logger: slog.New(slog.DiscardHandler),
		Views: &cluster.Views{Store: fsm.NewStore(), Saved: &fsm.State{PublicAPI: fsm.PublicAPI{Enabled: true}}}}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { h.Proxy.Run(ctx) })
	wg.Go(func() { h.Run(ctx, h.Sockets.Listen) })
	testutil.WaitFor(t, "the port is closed", func() bool {
		listens, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN)
		return err == nil && listens == 0
	})
}
