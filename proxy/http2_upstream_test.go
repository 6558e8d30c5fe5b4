package proxy

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/test/bufconn"

	"orch/scripts/testkit/testutil"
)

// TestQuietGRPCCallSurvivesThePings uses grpc-go's default policy, which ends a connection at the third early ping.
func TestQuietGRPCCallSurvivesThePings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := bufconn.Listen(1 << 20)
		server := grpc.NewServer()
		grpc_testing.RegisterTestServiceServer(server, &grpcServer{})
		go server.Serve(listener)
		defer server.Stop()

		dial := func(ctx context.Context, _ net.Dialer, _, _ string) (net.Conn, error) {
			return listener.DialContext(ctx)
		}
		p := New(Config{Dial: dial}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
		defer p.h2cTransport.CloseIdleConnections()

		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()

		const blockingCall = "\x00\x00\x00\x00\x0b\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01" // ResponseSize is -1
		url := "http://row" + grpc_testing.TestService_UnaryCall_FullMethodName
		req, _ := http.NewRequestWithContext(ctx, "POST", url, strings.NewReader(blockingCall))
		req.Header.Set("Content-Type", "application/grpc")

		start := time.Now()
		resp, err := p.h2cTransport.RoundTrip(req)
		if ctx.Err() == nil {
			t.Errorf("the call ended after %v with %v, %v; want it to last the whole hour", time.Since(start), resp, err)
		}
	})
}

func TestKernelEndsHTTP2ConnectionToLostHost(t *testing.T) {
	p := New(Config{DialTimeout: testTimeout}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	conn, err := p.h2cTransport.DialContext(t.Context(), "tcp", testutil.Serve(t, func(*net.TCPConn) {}))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	rawSocket(conn).Control(func(fd uintptr) {
		keepAlive, _ := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_KEEPALIVE)
		millis, _ := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
		if keepAlive == 0 || time.Duration(millis)*time.Millisecond != http2AckTimeout {
			t.Errorf("keep-alive = %d and user timeout = %d ms, want it on and %v", keepAlive, millis, http2AckTimeout)
		}
	})
}
