package main

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"

	"orch/scripts/testkit/testutil"
)

// This is the default configuration of deploy/aws.
func TestOrchdIsNotPolledWithoutSecondaryAddress(t *testing.T) {
	socket := filepath.Join(testutil.TempDir(t), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	var requests atomic.Int32
	follower := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		io.WriteString(w, `{"node": "n1", "leader": "n2"}`)
	})}
	go follower.Serve(l)
	defer follower.Close()
	c := failoverCluster{newLocalNode(&settings{Socket: socket}, slog.New(slog.DiscardHandler)), new(atomic.Bool)}
	defer c.Close()
	for want, hasSecondary := range []bool{false, true} {
		c.hasSecondary.Store(hasSecondary)
		if _, isLeader, err := c.Nodes(t.Context()); isLeader || err != nil || int(requests.Load()) != want {
			t.Errorf("hasSecondary %t: %d requests to orchd, want %d; leader %t, error %v",
				hasSecondary, requests.Load(), want, isLeader, err)
		}
	}
}
