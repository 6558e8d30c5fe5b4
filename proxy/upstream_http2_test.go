package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"

	"orch/proxy/http1"
)

// TestCompleteBodyDoesNotWaitForTheEndOfItsStream has a container that goes on working after its response.
func TestCompleteBodyDoesNotWaitForTheEndOfItsStream(t *testing.T) {
	forEachPairThat(t, func(pp protocolPair) bool { return pp.rowHTTP2 }, func(t *testing.T, pp protocolPair) {
		c := pp.start(t, Config{}, untimedTable(pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "2")
			io.WriteString(w, "ok")
			http.NewResponseController(w).Flush()
			<-r.Context().Done()
		})))
		c.transport.MaxConnsPerHost = 1

		for range 2 {
			resp := c.send(t, "GET", "/", nil)
			if _, err := io.ReadFull(resp.Body, make([]byte, 2)); err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
		}
	})
}

// TestContainerGetsTimeToEndItsStream relies on the delay as a lower bound only.
func TestContainerGetsTimeToEndItsStream(t *testing.T) {
	pp := protocolPair{rowHTTP2: true}
	resetAfter := make(chan time.Duration, 1)
	c := pp.start(t, Config{}, untimedTable(pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
		start := time.Now()
		w.Header().Set("Content-Length", "2")
		io.WriteString(w, "ok")
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
		resetAfter <- time.Since(start)
	})))

	c.get(t, "/")
	if got := await(t, resetAfter, "the reset"); got < streamEndGrace {
		t.Errorf("the stream was reset after %v, want at least %v", got, streamEndGrace)
	}
}

// trailerServer ends each call with its trailers and its error.
type trailerServer struct {
	grpc_testing.UnimplementedTestServiceServer
	trailers metadata.MD
	err      error
}

func (s trailerServer) EmptyCall(ctx context.Context, _ *grpc_testing.Empty) (*grpc_testing.Empty, error) {
	grpc.SendHeader(ctx, nil) // otherwise an error has a header and no trailers
	grpc.SetTrailer(ctx, s.trailers)
	return &grpc_testing.Empty{}, s.err
}

// gRPC's trailers are the application's metadata, so the limits and the filter for other trailers do not apply.
func TestGRPCTrailersPassUnchanged(t *testing.T) {
	large := strings.Repeat("x", 3*http1.MaxTrailer/2)
	sent := metadata.Pairs("details", large, "x-request-id", "7", "location", "eu")

	for _, sentErr := range []error{nil, grpcstatus.Error(codes.Aborted, large)} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer()
		grpc_testing.RegisterTestServiceServer(server, trailerServer{trailers: sent, err: sentErr})
		go server.Serve(l)
		t.Cleanup(server.Stop)

		p := startWithConfig(t, Config{}, untimedTable(protocolPair{rowHTTP2: true}.rowAt(1, l.Addr().String())))
		client := newGRPCClient(t, strings.TrimPrefix(p.url, "http://"), false)

		var got metadata.MD
		_, err = client.EmptyCall(t.Context(), &grpc_testing.Empty{}, grpc.Trailer(&got))
		if !errors.Is(err, sentErr) {
			t.Errorf("err = %.100v, want %.100v", err, sentErr)
		}
		for name, want := range sent {
			if !slices.Equal(got[name], want) {
				t.Errorf("trailer %s = %.100q, want %.100q", name, got[name], want)
			}
		}
	}
}

func TestHeaderAboveTheContainersLimitEjectsNoRow(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.MaxHeaderBytes = 8 << 10
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)

	row := Row{Number: 1, Generation: 1, Addr: server.Listener.Addr().String(), Direct: true, HTTP2: true}
	c := protocolPair{}.start(t, Config{}, untimedTable(row))
	c.get(t, "/") // the connection now knows the limit

	resp, _ := c.get(t, "/", "Cookie", strings.Repeat("a", 12<<10))
	if resp.StatusCode != http.StatusRequestHeaderFieldsTooLarge || c.proxy.suspected.count() > 0 {
		t.Errorf("status = %d with %d suspects, want 431 and none", resp.StatusCode, c.proxy.suspected.count())
	}
}
