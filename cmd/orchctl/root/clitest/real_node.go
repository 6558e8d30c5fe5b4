package clitest

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/agent"
	"orch/agent/api"
	"orch/scripts/testkit/testutil"
)

// StartRealNode starts a single-node cluster and returns its configuration and join token.
func StartRealNode(t *testing.T) (agent.Config, string) {
	t.Helper()
	dir, err := os.MkdirTemp("", "orch") // socket paths are limited in length
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	c := agent.Default()
	c.Addr = testutil.ReserveNetwork() + ".1"
	c.NodeID = "n1"
	c.DataDir = filepath.Join(dir, "data")
	c.Socket = filepath.Join(dir, "s")
	c.ProxyAddr = c.Addr + ":8480"
	c.MetricsAddr = c.Addr + ":7483"
	c.Requests.TLSAddr = c.Addr + ":9443"
	c.Engine = "process"
	c.ProcessImages = map[string]string{"none": "/bin/true"}
	c.Firewall = "off"
	c.Version = "v1"
	c.Registry, c.Logger = prometheus.NewRegistry(), slog.New(slog.DiscardHandler)
	c = c.Complete()
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- agent.Run(ctx, c) }()
	node := api.NewClient(c.Socket, nil)
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
		node.Close()
	})
	WaitUntil(t, "the node runs", func() error { return node.Healthy(t.Context()) })
	a, err := node.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return c, a.Token.Token
}

// WaitUntil polls check until it succeeds, with a deadline long enough for a busy machine.
func WaitUntil(t *testing.T, what string, check func() error) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(time.Minute); ; <-tick.C {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s: %v", what, err)
		}
	}
}
