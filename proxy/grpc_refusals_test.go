package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/interop/grpc_testing"
	grpcstatus "google.golang.org/grpc/status"

	"orch/scripts/local"
)

// TestGRPCGoesToTheNextRow where one takes no connection: it has had nothing of the call.
func TestGRPCGoesToTheNextRow(t *testing.T) {
	row, _, _ := serveGRPC(t, 2)
	gone := Row{Number: 1, Generation: 1, Addr: local.FreeAddr(t), Direct: true, HTTP2: true}
	p := start(t, "n1", &counter{}, acts(1, gone, row))
	c := caller(t, strings.TrimPrefix(p.url, "http://"), false)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for range 10 {
		if got, err := c.UnaryCall(ctx, &grpc_testing.SimpleRequest{}); err != nil || string(got.Payload.Body) != "row 2" {
			t.Errorf("%v, %v", got, err)
		}
	}
	if p.heard.count() == 0 {
		t.Error("the leader was not told")
	}
}

// TestGRPCReadsRefusals: what the node itself answers has the words that clients of gRPC show.
func TestGRPCReadsRefusals(t *testing.T) {
	for want, table := range map[string]Table{
		"no container is in rotation; try again in a moment": acts(1),
		"no service has a route for this path":               {},
	} {
		p := start(t, "n1", &counter{}, table)
		_, err := caller(t, strings.TrimPrefix(p.url, "http://"), false).UnaryCall(t.Context(), &grpc_testing.SimpleRequest{})
		code := map[bool]codes.Code{true: codes.Unimplemented, false: codes.Unavailable}[len(table.Services) == 0]
		if got := grpcstatus.Convert(err); got.Code() != code || got.Message() != want {
			t.Errorf("%v, want %s: %s", err, code, want)
		}
	}
}

// TestGRPCIsNotSentAway: its clients follow no redirection, but show what they are told.
func TestGRPCIsNotSentAway(t *testing.T) {
	w := httptest.NewRecorder()
	rec := &responseRecorder{ResponseWriter: w}
	rec.writeGRPCError(redirectResponse("https://a.example", "/s/m%20n").(*localResponse))
	if w.Code != http.StatusOK || rec.status != http.StatusPermanentRedirect || w.Header().Get("Grpc-Status") != "9" || w.Header().Get("Grpc-Message") != "this is served at https://a.example/s/m%2520n" {
		t.Errorf("%d %v, counted as %d", w.Code, w.Header(), rec.status)
	}
}

// TestHTTP1ToHTTP2 is refused with words, and the connection goes on.
func TestHTTP1ToHTTP2(t *testing.T) {
	row, _, _ := serveGRPC(t, 1)
	p := start(t, "n1", &counter{}, acts(1, row))
	for range 2 {
		if resp, body := do(t, "POST", p.url+"/x", "abc"); resp.StatusCode != http.StatusHTTPVersionNotSupported || !strings.Contains(body, "speaks HTTP/2 only") {
			t.Errorf("%s %s", resp.Status, body)
		}
	}
	untilDrained(t, p, 1)
}

// TestPrefaceIsTheFirst: behind a request it is none, for a proxy before this one may have been
// made to send it.
func TestPrefaceIsTheFirst(t *testing.T) {
	p := start(t, "n1", &counter{}, acts(1, rows(t, 1)...))
	const get = "GET / HTTP/1.1\r\nHost: h\r\n\r\n"
	for _, apart := range []bool{false, true} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		in := bufio.NewReader(conn)
		first, rest := get+http2Preface, "SM\r\n\r\n"
		if apart {
			first, rest = get, http2Preface+rest
		}
		fmt.Fprint(conn, first)
		for _, want := range []int{http.StatusOK, http.StatusHTTPVersionNotSupported} {
			resp, err := http.ReadResponse(in, nil)
			if err != nil || resp.StatusCode != want {
				t.Fatalf("apart %t: %v, %v; want %d", apart, resp, err, want)
			}
			io.Copy(io.Discard, resp.Body)
			if want == http.StatusOK {
				fmt.Fprint(conn, rest)
			}
		}
	}
}

// TestHTTP2WithoutTLS reaches services that speak HTTP/1.1 as well, and rows are told that
// trailers are welcome.
func TestHTTP2WithoutTLS(t *testing.T) {
	p := start(t, "n1", &counter{}, acts(1, backend(t, 1, func(w http.ResponseWriter, r *http.Request) {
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

// TestGRPCOutlivesTheDrain: a call that is under way when the node ends comes to its end.
func TestGRPCOutlivesTheDrain(t *testing.T) {
	row, _, _ := serveGRPC(t, 1)
	p := start(t, "n1", &counter{}, acts(1, row))
	both, err := caller(t, strings.TrimPrefix(p.url, "http://"), false).FullDuplexCall(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	word := &grpc_testing.StreamingOutputCallRequest{Payload: &grpc_testing.Payload{Body: []byte("word")}}
	stopped := make(chan struct{})
	for i := range 20 {
		if err := both.Send(word); err != nil {
			t.Fatal(err)
		}
		if m, err := both.Recv(); err != nil || string(m.Payload.Body) != "word" {
			t.Fatalf("message %d: %v, %v", i, m, err)
		}
		if i == 0 {
			go func() { p.stop(); close(stopped) }()
		}
	}
	both.CloseSend()
	if _, err := both.Recv(); err != io.EOF {
		t.Error(err)
	}
	await(t, stopped, "the end of the node")
}

// TestGRPCRowDies within its answer: the client hears that it may try again.
func TestGRPCRowDies(t *testing.T) {
	row, _, stop := serveGRPC(t, 1)
	p := start(t, "n1", &counter{}, acts(1, row))
	both, err := caller(t, strings.TrimPrefix(p.url, "http://"), false).FullDuplexCall(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := both.Send(&grpc_testing.StreamingOutputCallRequest{Payload: &grpc_testing.Payload{}}); err != nil {
		t.Fatal(err)
	}
	if _, err := both.Recv(); err != nil {
		t.Fatal(err)
	}
	stop()
	if _, err := both.Recv(); grpcstatus.Code(err) != codes.Unavailable || grpcstatus.Convert(err).Message() != errResponseTruncated.message {
		t.Error(err)
	}
}

// TestGRPCTakesItsTime: a client that speaks seldom sends no slow upload, nor one that speaks long
// a large one.
func TestGRPCTakesItsTime(t *testing.T) {
	t.Parallel()
	row, _, _ := serveGRPC(t, 1)
	pause := 500 * time.Millisecond // the answer must be written within it
	p := startWith(t, Config{Node: "n1", BodyTimeout: pause, MinBodyAfter: pause, MinBodyRate: 1 << 20}, &counter{}, acts(1, row))
	in, err := caller(t, strings.TrimPrefix(p.url, "http://"), false).StreamingInputCall(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for range 5 {
		<-time.After(2 * pause)
		if err := in.Send(&grpc_testing.StreamingInputCallRequest{Payload: &grpc_testing.Payload{Body: make([]byte, 300<<10)}}); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := in.CloseAndRecv(); err != nil || got.AggregatedPayloadSize != 5 {
		t.Errorf("%v, %v", got, err)
	}
}
