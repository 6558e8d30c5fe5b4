package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/interop/grpc_testing"

	"orch/scripts/testkit/testcluster"
)

// A gRPC server runs with a minimal spec, every node accepts calls for it, and no call fails while
// its containers are replaced.
func TestGRPCService(t *testing.T) {
	runParallel(t)
	image := testdataImage(t, "echo")
	c, ctx := startCluster(t, 3, "")
	c.applyFile("echo", fmt.Sprintf("name: echo\nimage: %s\nprotocol: http2\ncontainer_port: 50051\nscale: {min: 2}\n%s\n", image, fastRollout))
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 30*time.Second), 2); err != nil {
		t.Fatal(err)
	}
	calling, stop := context.WithCancel(ctx)
	defer stop()
	var callers sync.WaitGroup
	var calls atomic.Int64
	for _, n := range c.Nodes {
		conn, err := grpc.NewClient("passthrough:///"+strings.TrimSuffix(strings.TrimPrefix(n.URL("/"), "http://"), "/"),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		client := grpc_testing.NewTestServiceClient(conn)
		err = testcluster.Poll(stepContext(t, ctx, 10*time.Second), 20*time.Millisecond, func() error { return callEcho(ctx, client) }) // the table takes a moment to reach every node
		if err != nil {
			t.Fatal(err)
		}
		callers.Go(func() {
			for calling.Err() == nil {
				if err := callEcho(ctx, client); err != nil {
					t.Errorf("through %s: %v", n.ID, err)
					return
				}
				calls.Add(1)
			}
		})
	}
	if _, err := c.Nodes[1].Ctl(ctx, "restart", "echo", "--wait", "0"); err != nil {
		t.Fatal(err)
	}
	err := testcluster.Poll(stepContext(t, ctx, 60*time.Second), 100*time.Millisecond, func() error {
		rows, err := c.Nodes[1].PS(ctx)
		if err != nil || len(rows) != 2 || rows[0].Generation != 2 || rows[1].Generation != 2 || !rows[0].Status || !rows[1].Status {
			return fmt.Errorf("rows = %+v, %w", rows, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	stop()
	callers.Wait()
	t.Logf("%d calls", calls.Load())
}

// callEcho makes a unary call and a short streaming call.
func callEcho(ctx context.Context, c grpc_testing.TestServiceClient) error {
	payload := &grpc_testing.Payload{Body: []byte("word")}
	if got, err := c.UnaryCall(ctx, &grpc_testing.SimpleRequest{Payload: payload}); err != nil || string(got.Payload.Body) != "word" {
		return fmt.Errorf("call: %v, %w", got, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.FullDuplexCall(ctx)
	for range 3 {
		if err == nil {
			err = stream.Send(&grpc_testing.StreamingOutputCallRequest{Payload: payload})
		}
		if err == nil {
			_, err = stream.Recv()
		}
	}
	if err != nil {
		return fmt.Errorf("stream: %w", err)
	}
	return nil
}
