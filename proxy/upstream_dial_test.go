package proxy

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// dialWithControl returns a Config.Dial that calls control for each socket, before it is connected.
func dialWithControl(control func(ctx context.Context, addr string, raw syscall.RawConn) error) func(
	context.Context, net.Dialer, string, string) (net.Conn, error) {
	return func(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error) {
		d.ControlContext = func(ctx context.Context, network, addr string, raw syscall.RawConn) error {
			if err := d.Control(network, addr, raw); err != nil {
				return err
			}
			return control(ctx, addr, raw)
		}
		return d.DialContext(ctx, network, addr)
	}
}

func TestConnectionThatIsNoticedLateIsUsed(t *testing.T) {
	t.Parallel()
	const timeout = 500 * time.Millisecond
	connectAndStall := func(ctx context.Context, addr string, raw syscall.RawConn) error {
		stall, cancel := context.WithTimeout(ctx, 2*timeout)
		defer cancel()

		to := netip.MustParseAddrPort(addr)
		err := raw.Control(func(fd uintptr) {
			unix.Connect(int(fd), &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}) // EINPROGRESS
		})
		<-stall.Done()
		return err
	}

	row := startBackend(t, 1, nil)
	p := startWithConfig(t, Config{DialTimeout: timeout, Dial: dialWithControl(connectAndStall)}, untimedTable(row))
	conn, err := p.connect(t.Context(), "tcp", row.Addr)
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
}

func TestConnectionThatIsNotMadeTimesOut(t *testing.T) {
	t.Parallel()
	neverConnect := func(ctx context.Context, _ string, _ syscall.RawConn) error {
		<-ctx.Done()
		if cause := context.Cause(ctx); cause != os.ErrDeadlineExceeded {
			t.Errorf("Config.Dial was canceled with %v, want a timeout", cause)
		}
		return ctx.Err()
	}

	row := startBackend(t, 1, nil)
	p := startWithConfig(t, Config{DialTimeout: time.Millisecond, Dial: dialWithControl(neverConnect)}, untimedTable(row))
	if _, err := p.connect(t.Context(), "tcp", row.Addr); !errors.Is(err, errDialTimeout) {
		t.Errorf("err = %v, want a dial timeout", err)
	}
}
