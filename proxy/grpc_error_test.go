package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/interop/grpc_testing"
	grpcstatus "google.golang.org/grpc/status"

	"orch/scripts/testkit/testutil"
)

// TestGRPCRetriesOnNextRow uses a row that refuses connections, and so has received nothing of the
// call.
func TestGRPCRetriesOnNextRow(t *testing.T) {
	row, _, _ := serveGRPC(t, 2)
	gone := Row{Number: 1, Generation: 1, Addr: testutil.ReserveAddr(), Direct: true, HTTP2: true}
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, gone, row))
	c := newGRPCClient(t, strings.TrimPrefix(p.url, "http://"), false)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for range 10 {
		if got, err := c.UnaryCall(ctx, &grpc_testing.SimpleRequest{}); err != nil || string(got.Payload.Body) != "row 2" {
			t.Errorf("unexpected result %v, %v", got, err)
		}
	}
	if p.suspected.count() == 0 {
		t.Error("the row was not reported as suspect")
	}
}

// TestGRPCClientsGetProxyErrors checks that the proxy's own errors arrive as gRPC statuses.
func TestGRPCClientsGetProxyErrors(t *testing.T) {
	for want, table := range map[string]Table{
		"no container is available; try again in a moment": actsTable(1),
		"no service has a route for this path":             {},
	} {
		p := startProxy(t, "n1", &turnCounter{}, table)
		_, err := newGRPCClient(t, strings.TrimPrefix(p.url, "http://"), false).UnaryCall(t.Context(), &grpc_testing.SimpleRequest{})
		code := map[bool]codes.Code{true: codes.Unimplemented, false: codes.Unavailable}[len(table.Services) == 0]
		if got := grpcstatus.Convert(err); got.Code() != code || got.Message() != want {
			t.Errorf("err = %v, want %s: %s", err, code, want)
		}
	}
}

// TestGRPCRedirectBecomesError matters because gRPC clients do not follow redirects, but do show
// messages.
func TestGRPCRedirectBecomesError(t *testing.T) {
	redirect := redirectResponse("https://a.example", "/s/m%20n").(*localResponse)
	const want = "Grpc-Status: 9\r\nGrpc-Message: redirected to https://a.example/s/m%2520n\r\n"
	if got := string(redirect.appendGRPCStatus(nil)); got != want {
		t.Errorf("fields = %q, want %q", got, want)
	}
}

func TestUpgradeToHTTP2ContainerIsRejected(t *testing.T) {
	row, _, _ := serveGRPC(t, 1)
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, row))
	c := dialProxy(t, p)
	c.send("GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	if header := c.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 505 ") {
		t.Errorf("response = %q, want 505", header)
	}
	awaitDrained(t, p, 1)
}

// TestHTTP2PrefaceAfterRequestIsRejected matters because such a preface may have been smuggled
// through a proxy in front.
func TestHTTP2PrefaceAfterRequestIsRejected(t *testing.T) {
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, startBackends(t, 1)...))
	const get = "GET / HTTP/1.1\r\nHost: h\r\n\r\n"
	for _, separateWrites := range []bool{false, true} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		in := bufio.NewReader(conn)
		first, rest := get+http2Preface, "SM\r\n\r\n"
		if separateWrites {
			first, rest = get, http2Preface+rest
		}
		fmt.Fprint(conn, first)
		for _, want := range []int{http.StatusOK, http.StatusHTTPVersionNotSupported} {
			resp, err := http.ReadResponse(in, nil)
			if err != nil || resp.StatusCode != want {
				t.Fatalf("separate writes %t: response = %v, %v, want %d", separateWrites, resp, err, want)
			}
			io.Copy(io.Discard, resp.Body)
			if want == http.StatusOK {
				fmt.Fprint(conn, rest)
			}
		}
	}
}

// TestHTTP2WithoutTLS checks that h2c clients reach HTTP/1.1 services, and that TE: trailers is
// forwarded.
func TestHTTP2WithoutTLS(t *testing.T) {
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Proto, " ", r.Header.Get("Te"), " ", r.Header.Get("X-Forwarded-Proto"))
	})))
	tr := &http.Transport{Protocols: new(http.Protocols)}
	tr.Protocols.SetUnencryptedHTTP2(true)
	defer tr.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), "GET", p.url+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Te", "trailers")
	resp, err := tr.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || resp.ProtoMajor != 2 || string(body) != "HTTP/1.1 trailers http" {
		t.Errorf("%s %q, %v", resp.Proto, body, err)
	}
}

// TestGRPCCallCompletesDuringShutdown checks that a call in progress at shutdown completes.
func TestGRPCCallCompletesDuringShutdown(t *testing.T) {
	row, _, _ := serveGRPC(t, 1)
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, row))
	stream, err := newGRPCClient(t, strings.TrimPrefix(p.url, "http://"), false).FullDuplexCall(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	msg := &grpc_testing.StreamingOutputCallRequest{Payload: &grpc_testing.Payload{Body: []byte("ping")}}
	stopped := make(chan struct{})
	for i := range 20 {
		if err := stream.Send(msg); err != nil {
			t.Fatal(err)
		}
		if m, err := stream.Recv(); err != nil || string(m.Payload.Body) != "ping" {
			t.Fatalf("message %d: %v, %v", i, m, err)
		}
		if i == 0 {
			go func() { p.stop(); close(stopped) }()
		}
	}
	stream.CloseSend()
	if _, err := stream.Recv(); err != io.EOF {
		t.Error(err)
	}
	await(t, stopped, "shutdown")
}

// TestGRPCRowFailureIsUnavailable checks that the client gets a retryable status if the row dies
// within a response.
func TestGRPCRowFailureIsUnavailable(t *testing.T) {
	row, _, stop := serveGRPC(t, 1)
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, row))
	stream, err := newGRPCClient(t, strings.TrimPrefix(p.url, "http://"), false).FullDuplexCall(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	payload := &grpc_testing.Payload{Body: make([]byte, 1<<10)} // it overwrites the header in the proxy's buffer
	if err := stream.Send(&grpc_testing.StreamingOutputCallRequest{Payload: payload}); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); err != nil {
		t.Fatal(err)
	}
	stop()
	if _, err := stream.Recv(); grpcstatus.Code(err) != codes.Unavailable ||
		grpcstatus.Convert(err).Message() != errResponseTruncated.message {
		t.Error(err)
	}
}

// TestGRPCStreamsIgnoreBodyLimits checks that neither the body timeout, the minimum rate nor the
// size limit applies to a stream.
func TestGRPCStreamsIgnoreBodyLimits(t *testing.T) {
	t.Parallel()
	row, _, _ := serveGRPC(t, 1)
	pause := 500 * time.Millisecond // the response must be written within this time
	p := startProxyWith(t, Config{
		Node: "n1", BodyTimeout: pause, MinBodyAfter: pause, MinBodyRate: 1 << 20,
	}, &turnCounter{}, actsTable(1, row))
	in, err := newGRPCClient(t, strings.TrimPrefix(p.url, "http://"), false).StreamingInputCall(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for range 5 {
		awaitSweep(t, p.Proxy, 2*pause)
		if err := in.Send(&grpc_testing.StreamingInputCallRequest{Payload: &grpc_testing.Payload{Body: make([]byte, 300<<10)}}); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := in.CloseAndRecv(); err != nil || got.AggregatedPayloadSize != 5 {
		t.Errorf("unexpected result %v, %v", got, err)
	}
}
