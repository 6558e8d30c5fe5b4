package cluster

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"orch/agent/cluster/consensus"
	"orch/fsm"
	"orch/scripts/testkit/fixture"
	"orch/scripts/testkit/testutil"
)

// blockedStore applies nothing until release is closed.
type blockedStore struct {
	*fsm.Store
	release chan struct{}
}

func (s blockedStore) Apply(index, term uint64, data []byte) any {
	<-s.release
	return s.Store.Apply(index, term, data)
}

// A node is the leader before it has applied its log. A snapshot taken then would be outdated or
// empty.
func TestNewLeaderBacksUpOnlyAppliedState(t *testing.T) {
	timings, err := consensus.Profile("lan")
	if err != nil {
		t.Fatal(err)
	}
	dir := fixture.OpenDir(t, filepath.Join(t.TempDir(), "data"))
	n, err := Load(t.Context(), dir, Config{NodeID: "n1", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	store := blockedStore{n.Views.Store, make(chan struct{})}
	if n.Views.Raft, err = consensus.Open(consensus.Config{ID: "n1", Addr: "127.0.0.1:0", Dir: dir.Path, Timings: timings}, store); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Views.Raft.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(n.Peers.Close)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := n.Views.Raft.Bootstrap(ctx); err != nil {
		t.Fatal(err)
	}
	s := scheduleSource{&Snapshots{Views: n.Views, Peers: n.Peers}}
	testutil.WaitFor(t, "the node is the leader", s.IsLeader)
	if err := n.Views.Raft.Barrier(ctx); err != nil {
		t.Fatal(err)
	}
	before, done := n.Views.Raft.Status().Commit, make(chan error)
	go func() {
		_, err := n.Proposer.ProposeHere(ctx, fsm.InitCluster{ClusterID: "c"})
		done <- err
	}()
	testutil.WaitFor(t, "the command is committed", func() bool { return n.Views.Raft.Status().Commit != before })
	short, stop := context.WithTimeout(ctx, 100*time.Millisecond)
	defer stop()
	if v, err := s.View(short); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("before anything is applied: %+v, %v", v, err)
	}
	close(store.release)
	if v, err := s.View(ctx); err != nil || v.ClusterID != "c" {
		t.Errorf("View = %+v, %v; want cluster c", v, err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}
