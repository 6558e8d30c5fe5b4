package agent

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"orch/agent/consensus"
	"orch/fsm"
)

// blockedStore applies nothing until release is closed.
type blockedStore struct {
	*fsm.Store
	release chan struct{}
}

func (h blockedStore) Apply(index, term uint64, data []byte) any {
	<-h.release
	return h.Store.Apply(index, term, data)
}

// A node is the leader before it has applied its log. A snapshot taken then would be outdated or
// empty.
func TestNewLeaderBacksUpOnlyAppliedState(t *testing.T) {
	timings, err := consensus.Profile("lan")
	if err != nil {
		t.Fatal(err)
	}
	n := newStoppedMember(Config{NodeID: "n1"}, fsm.NewStore())
	h := blockedStore{n.Store, make(chan struct{})}
	if n.raft, err = consensus.Open(consensus.Config{ID: "n1", Addr: "127.0.0.1:0", Dir: filepath.Join(t.TempDir(), "n1"), Timings: timings}, h); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeLog(t, n.raft) })
	n.Views.Raft = n.raft
	t.Cleanup(n.peers.Close)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := n.raft.Bootstrap(ctx); err != nil {
		t.Fatal(err)
	}
	s := backupSource{n.snapshotService}
	local.Until(t, "the node is the leader", s.Leads)
	if err := n.raft.Barrier(ctx); err != nil {
		t.Fatal(err)
	}
	before, done := n.raft.Status().Commit, make(chan error)
	go func() {
		_, err := n.commit(ctx, fsm.InitCluster{ClusterID: "c"})
		done <- err
	}()
	local.Until(t, "the command is committed", func() bool { return n.raft.Status().Commit != before })
	short, stop := context.WithTimeout(ctx, 100*time.Millisecond)
	defer stop()
	if v, err := s.View(short); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("before anything is applied: %+v, %v", v, err)
	}
	close(h.release)
	if v, err := s.View(ctx); err != nil || v.ClusterID != "c" {
		t.Errorf("View = %+v, %v; want cluster c", v, err)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
}
