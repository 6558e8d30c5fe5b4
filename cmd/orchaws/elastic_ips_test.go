package main

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"

	"orch/scripts/local"
)

// TestOrchdRestsWhereNoAddressMoves, which is what deploy/aws makes unless it is told otherwise.
func TestOrchdRestsWhereNoAddressMoves(t *testing.T) {
	socket := filepath.Join(local.Folder(t), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	var asked atomic.Int32
	follower := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Add(1)
		io.WriteString(w, `{"node": "n1", "leader": "n2"}`)
	})}
	go follower.Serve(l)
	defer follower.Close()
	c := failoverCluster{newLocalNode(&settings{Socket: socket}, slog.New(slog.DiscardHandler)), new(atomic.Bool)}
	defer c.Close()
	for want, room := range []bool{false, true} {
		c.hasSecondary.Store(room)
		if _, leads, err := c.Nodes(t.Context()); leads || err != nil || int(asked.Load()) != want {
			t.Errorf("room %t: orchd was asked %d times, want %d; leads %t, %v", room, asked.Load(), want, leads, err)
		}
	}
}
