package proxy

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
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

// blackholeListener returns a listener's address and a function that fills its accept queue. Data
// sent on earlier connections is then no longer acknowledged, as if the host were partitioned.
func blackholeListener(t *testing.T) (addr string, fill func()) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must(err)
	t.Cleanup(func() { unix.Close(fd) })
	must(unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, 60)) // connections only enter the queue once they send data
	must(unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	must(unix.Listen(fd, 0))
	at, err := unix.Getsockname(fd)
	must(err)
	addr = fmt.Sprintf("127.0.0.1:%d", at.(*unix.SockaddrInet4).Port)
	return addr, func() {
		c, err := net.Dial("tcp", addr)
		must(err)
		t.Cleanup(func() { c.Close() })
		_, err = c.Write([]byte("first"))
		must(err)
	}
}

// TestUnacknowledgedRequestIsRetried simulates a partitioned host, whose connections stay open. A
// request sent there must move to another row without waiting for the service's timeout.
func TestUnacknowledgedRequestIsRetried(t *testing.T) {
	t.Parallel()
	addr, cutOff := blackholeListener(t)
	remote := Row{Number: 1, Generation: 1, Node: "n2", Addr: addr, Direct: true}
	table := withKeepAlive(actsTable(1, remote, startBackend(t, 2, nil)))
	table.Services[0].Timeout = time.Hour
	p := startProxy(t, "n1", &turnCounter{}, table)
	idle, err := p.dial(t.Context(), &upstream{Row: Row{Addr: addr}})
	if err != nil {
		t.Fatal(err)
	}
	idle.markIdle(p.clients.now.Load(), 0)
	if !p.routing.Load().services["acts"].rows[0].idle.put(idle) {
		t.Fatal("the connection was not pooled")
	}
	cutOff()
	start := time.Now()
	for range 4 {
		if resp, body := doRequest(t, "GET", p.url, ""); resp.StatusCode != http.StatusOK || body != "2" {
			t.Errorf("unexpected response %s %s", resp.Status, body)
		}
	}
	if took := time.Since(start); took < ackTimeout {
		t.Errorf("retried after %s, want at least %s", took, ackTimeout)
	}
}

func TestSendStalled(t *testing.T) {
	for name, tc := range map[string]struct {
		info unix.TCPInfo
		want bool
	}{
		"not acknowledged":            {unix.TCPInfo{Unacked: 1, Last_ack_recv: 2000}, true},
		"unacknowledged briefly":      {unix.TCPInfo{Unacked: 1, Last_ack_recv: 1999}, false},
		"unsent with an open window":  {unix.TCPInfo{Notsent_bytes: 300, Snd_wnd: 65483, Last_ack_recv: 2308}, true},
		"closed window of a slow row": {unix.TCPInfo{Notsent_bytes: 300, Last_ack_recv: 60_000}, false},
		"all acknowledged":            {unix.TCPInfo{Snd_wnd: 65483, Last_ack_recv: 60_000}, false},
	} {
		if got := sendStalled(&tc.info); got != tc.want {
			t.Errorf("%s: sendStalled = %t, want %t", name, got, tc.want)
		}
	}
}

// TestAckTimeoutIgnoresSlowReader distinguishes an unreachable host from a row that does not read.
func TestAckTimeoutIgnoresSlowReader(t *testing.T) {
	testutil.SlowTier(t)
	const childEnv = "ORCH_TEST_NETWORK"
	if os.Getenv(childEnv) == "" { // run in a separate network namespace, because the test drops packets
		if _, err := exec.LookPath("iptables"); err != nil || os.Geteuid() != 0 {
			testutil.Missing(t, "requires root and iptables")
		}
		cmd := exec.CommandContext(t.Context(), "unshare", "--net", os.Args[0], "-test.run=^TestAckTimeoutIgnoresSlowReader$")
		cmd.Env = append(os.Environ(), childEnv+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	run := func(line string) {
		t.Helper()
		if out, err := exec.Command("sh", "-c", line).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	run("ip link set lo up")
	dial := func() (*upstreamConn, string) {
		l, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections, but they are never read
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		c, err := New(Config{Node: "n1"}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{}).dial(t.Context(), &upstream{Row: Row{Addr: l.Addr().String()}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c, strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
	}
	slow, _ := dial()
	slow.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	for err := error(nil); err == nil; {
		_, err = slow.Write(make([]byte, 64<<10))
	}
	for _, rule := range []string{"mangle -I POSTROUTING -p tcp --dport ", "raw -I PREROUTING -p tcp --dport "} {
		partitioned, port := dial()
		run("iptables -t " + rule + port + " -j DROP")
		if _, err := partitioned.Write([]byte("GET / HTTP/1.1\r\n\r\n")); err != nil {
			t.Fatal(err)
		}
		testutil.WaitFor(t, "the packet loss is detected: "+rule, partitioned.ackTimedOut)
	}
	if slow.ackTimedOut() {
		t.Error("a row that does not read was treated as unreachable")
	}
}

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
