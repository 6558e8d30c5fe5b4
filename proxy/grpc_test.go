package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"orch/scripts/testkit/testutil"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
)

// grpcServer is a gRPC server that responds with its row number.
type grpcServer struct {
	grpc_testing.UnimplementedTestServiceServer
	number int
	served atomic.Int64
	ctxErr chan error // receives the context error of a blocked call
}

func (s *grpcServer) rowPayload() *grpc_testing.Payload {
	return &grpc_testing.Payload{Body: fmt.Appendf(nil, "row %d", s.number)}
}

// UnaryCall returns a payload or the requested status. It blocks if ResponseSize is negative.
func (s *grpcServer) UnaryCall(ctx context.Context, r *grpc_testing.SimpleRequest) (*grpc_testing.SimpleResponse, error) {
	defer s.served.Add(1)
	if r.ResponseSize < 0 {
		<-ctx.Done()
		select {
		case s.ctxErr <- ctx.Err():
		default:
		}
		// Do not return ctx.Err(): the library has a second timer for the deadline, which cancels
		// the context and may fire first. If the call ended for another reason, no client reads the
		// result.
		return nil, context.DeadlineExceeded
	}
	if want := r.ResponseStatus; want != nil {
		return nil, grpcstatus.Error(codes.Code(want.Code), want.Message)
	}
	grpc.SetTrailer(ctx, metadata.Pairs("sum", fmt.Sprint(len(r.GetPayload().GetBody()))))
	return &grpc_testing.SimpleResponse{Payload: s.rowPayload()}, nil
}

// StreamingOutputCall sends one message per requested size.
func (s *grpcServer) StreamingOutputCall(r *grpc_testing.StreamingOutputCallRequest, out grpc_testing.TestService_StreamingOutputCallServer) error {
	for _, p := range r.ResponseParameters {
		if err := out.Send(&grpc_testing.StreamingOutputCallResponse{Payload: &grpc_testing.Payload{Body: make([]byte, p.Size)}}); err != nil {
			return err
		}
	}
	return nil
}

// StreamingInputCall responds with the number of messages once the client has finished.
func (s *grpcServer) StreamingInputCall(in grpc_testing.TestService_StreamingInputCallServer) error {
	for n := 0; ; n++ {
		if _, err := in.Recv(); errors.Is(err, io.EOF) {
			return in.SendAndClose(&grpc_testing.StreamingInputCallResponse{AggregatedPayloadSize: int32(n)})
		} else if err != nil {
			return err
		}
	}
}

// FullDuplexCall echoes each message.
func (s *grpcServer) FullDuplexCall(stream grpc_testing.TestService_FullDuplexCallServer) error {
	for {
		in, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = stream.Send(&grpc_testing.StreamingOutputCallResponse{Payload: in.Payload})
		}
		if err != nil {
			return err
		}
	}
}

// serveGRPC starts a gRPC row. stop kills it as if its container had stopped.
func serveGRPC(t *testing.T, number int) (row Row, s *grpcServer, stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", testutil.ReserveAddr())
	if err != nil {
		t.Fatal(err)
	}
	s = &grpcServer{number: number, ctxErr: make(chan error, 1)}
	server := grpc.NewServer()
	grpc_testing.RegisterTestServiceServer(server, s)
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	stop = sync.OnceFunc(func() {
		server.Stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return Row{Number: number, Generation: 1, Node: "n1", Addr: l.Addr().String(), Direct: true, HTTP2: true}, s, stop
}

// newGRPCClient returns a gRPC client, with or without TLS.
func newGRPCClient(t *testing.T, addr string, secure bool) grpc_testing.TestServiceClient {
	t.Helper()
	creds := insecure.NewCredentials()
	if secure {
		creds = credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})
	}
	c, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(creds))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return grpc_testing.NewTestServiceClient(c)
}

// TestGRPC runs a real client and server through the proxy.
func TestGRPC(t *testing.T) {
	startWithoutSuspects := func(t *testing.T, table Table) *testProxy {
		p := startProxy(t, "n1", &turnCounter{}, table)
		t.Cleanup(func() {
			if p.suspected.count() > 0 {
				t.Errorf("suspected = %v, want none", p.suspected.rows)
			}
		})
		return p
	}
	transports := map[string]func(*testing.T, Table) string{
		"tls": func(t *testing.T, table Table) string { return startTLS(t, t.TempDir(), table) },
		"plain": func(t *testing.T, table Table) string {
			return strings.TrimPrefix(startWithoutSuspects(t, table).url, "http://")
		},
		"service listener": func(t *testing.T, table Table) string {
			table.Services[0].Routes = nil
			return addServiceListener(t, startWithoutSuspects(t, table), "acts")
		},
	}
	for name, open := range transports {
		t.Run(name, func(t *testing.T) {
			row, server, _ := serveGRPC(t, 1)
			c := newGRPCClient(t, open(t, actsTable(1, row)), name == "tls")
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			testUnary(t, ctx, c)
			testStreams(t, ctx, c)
			testDeadline(t, ctx, c, server)
		})
	}
}

func testUnary(t *testing.T, ctx context.Context, c grpc_testing.TestServiceClient) {
	var trailer metadata.MD
	big := &grpc_testing.Payload{Body: make([]byte, 500<<10)}
	got, err := c.UnaryCall(ctx, &grpc_testing.SimpleRequest{Payload: big}, grpc.Trailer(&trailer))
	if err != nil || string(got.Payload.Body) != "row 1" || len(trailer["sum"]) != 1 || trailer["sum"][0] != "512000" {
		t.Errorf("%v, %v, trailer %v", got, err, trailer)
	}
	for range 200 { // error responses are trailers-only
		_, err := c.UnaryCall(ctx, &grpc_testing.SimpleRequest{ResponseStatus: &grpc_testing.EchoStatus{Code: 10, Message: "50% größer"}})
		if grpcstatus.Code(err) != codes.Aborted || grpcstatus.Convert(err).Message() != "50% größer" {
			t.Fatalf("server error: err = %v, want Aborted with its message", err)
		}
	}
	if _, err := c.EmptyCall(ctx, &grpc_testing.Empty{}); grpcstatus.Code(err) != codes.Unimplemented {
		t.Errorf("unknown method: err = %v, want Unimplemented", err)
	}
}

func testStreams(t *testing.T, ctx context.Context, c grpc_testing.TestServiceClient) {
	send := &grpc_testing.StreamingOutputCallRequest{}
	for i := range 50 {
		send.ResponseParameters = append(send.ResponseParameters, &grpc_testing.ResponseParameters{Size: int32(i * 1000)})
	}
	down, err := c.StreamingOutputCall(ctx, send)
	for i := 0; err == nil; i++ {
		var m *grpc_testing.StreamingOutputCallResponse
		if m, err = down.Recv(); err == nil && len(m.Payload.Body) != i*1000 || err != nil && i != 50 {
			t.Fatalf("message %d: %d bytes, %v", i, len(m.GetPayload().GetBody()), err)
		}
	}
	if !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	stream, err := c.FullDuplexCall(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 50 { // wait for each response before sending the next message
		msg := fmt.Appendf(nil, "message %d", i)
		if err := stream.Send(&grpc_testing.StreamingOutputCallRequest{Payload: &grpc_testing.Payload{Body: msg}}); err != nil {
			t.Fatal(err)
		}
		if m, err := stream.Recv(); err != nil || string(m.Payload.Body) != string(msg) {
			t.Fatalf("unexpected result %v, %v", m, err)
		}
	}
	stream.CloseSend()
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		t.Error(err)
	}
}

// testDeadline checks that the client sees DeadlineExceeded regardless of which side ends the call.
func testDeadline(t *testing.T, ctx context.Context, c grpc_testing.TestServiceClient, s *grpcServer) {
	for range 20 {
		ctx, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
		if _, err := c.UnaryCall(ctx, &grpc_testing.SimpleRequest{ResponseSize: -1}); grpcstatus.Code(err) != codes.DeadlineExceeded {
			t.Errorf("unary call: err = %v, want DeadlineExceeded", err)
		}
		cancel()
		ctx, cancel = context.WithTimeout(t.Context(), 20*time.Millisecond)
		stream, err := c.FullDuplexCall(ctx)
		if err == nil {
			stream.Send(&grpc_testing.StreamingOutputCallRequest{Payload: &grpc_testing.Payload{}})
		}
		for err == nil {
			_, err = stream.Recv()
		}
		if grpcstatus.Code(err) != codes.DeadlineExceeded {
			t.Errorf("stream: err = %v, want DeadlineExceeded", err)
		}
		cancel()
	}
	if err := await(t, s.ctxErr, "the server to see the call end"); err == nil {
		t.Error("the server's context has no error")
	}
}

// TestGRPCSurvivesRollingUpdate drains and stops rows one at a time under a load of calls and
// streams. No call may fail.
func TestGRPCSurvivesRollingUpdate(t *testing.T) {
	type backend struct {
		row  Row
		s    *grpcServer
		stop func()
	}
	var rows []backend
	for i := range 4 {
		row, s, stop := serveGRPC(t, i+1)
		rows = append(rows, backend{row, s, stop})
	}
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, rows[0].row, rows[1].row))
	c := newGRPCClient(t, strings.TrimPrefix(p.url, "http://"), false)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var calls sync.WaitGroup
	for range 8 {
		calls.Go(func() {
			for ctx.Err() == nil {
				if _, err := c.UnaryCall(t.Context(), &grpc_testing.SimpleRequest{}); err != nil {
					t.Error(err)
					return
				}
				testPing(t, c)
			}
		})
	}
	for i := range 2 { // row i+3 replaces row i+1
		awaitCount(t, &rows[i].s.served, 50)
		old := rows[i].row
		old.Draining = true
		p.SetTable(actsTable(uint64(i+2), old, rows[i+1].row, rows[i+2].row))
		awaitDrained(t, p, i+1)
		rows[i].stop()
		p.SetTable(actsTable(uint64(i+3), rows[i+1].row, rows[i+2].row))
	}
	awaitCount(t, &rows[3].s.served, 50)
	cancel()
	calls.Wait()
	if n := p.suspected.count(); n > 0 {
		t.Errorf("suspected = %v, want none", p.suspected.rows)
	}
}

func testPing(t *testing.T, c grpc_testing.TestServiceClient) {
	stream, err := c.FullDuplexCall(t.Context())
	for range 3 {
		if err == nil {
			err = stream.Send(&grpc_testing.StreamingOutputCallRequest{Payload: &grpc_testing.Payload{}})
		}
		if err == nil {
			_, err = stream.Recv()
		}
	}
	if err == nil {
		err = stream.CloseSend()
	}
	if err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("stream: err = %v, want EOF", err)
	}
}

// awaitDrained waits until a row has no requests in flight.
func awaitDrained(t *testing.T, p *testProxy, number int) {
	t.Helper()
	testutil.WaitFor(t, fmt.Sprintf("row %d is drained", number), func() bool {
		return !slices.ContainsFunc(p.InFlight(), func(l RowLoad) bool { return l.Number == number })
	})
}
