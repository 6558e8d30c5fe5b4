package auth

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/cluster/datadir"
	"orch/fsm"
)

// An invalid key file is named in the error and left unchanged.
func TestReadableOrInvalidKeyFilesAreRejected(t *testing.T) {
	for _, name := range []string{"node.json", "node.key", "node.crt", "ca.crt", "cluster.key", "gossip.keys"} {
		f := openDir(t, filepath.Join(t.TempDir(), "d"))
		path := filepath.Join(f.Path, name)
		if err := os.WriteFile(path, []byte("x"), 0o640); err != nil {
			t.Fatal(err)
		}
		if err := f.CheckPermissions(); !errors.Is(err, datadir.ErrUnusable) || !strings.Contains(err.Error(), "chmod") || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := f.CheckPermissions(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		manager := NewManager("n1", f, fsm.NewStore().View, slog.New(slog.DiscardHandler))
		if err := manager.Load(datadir.Identity{ClusterID: "c", NodeID: "n1"}); !errors.Is(err, datadir.ErrUnusable) || !strings.Contains(err.Error(), "orchctl node rm n1") {
			t.Errorf("%s alone: %v", name, err)
		}
		if b, err := os.ReadFile(path); err != nil || string(b) != "x" {
			t.Errorf("%s was touched: %q, %v", name, b, err)
		}
		f.Close()
	}
}

// The keys load only for the node and cluster that they belong to.
func TestKeysAreLoadedAfterRestart(t *testing.T) {
	r := newTestCluster(t)
	n := r.addNode("n1")
	v := r.store.View()
	if err := errors.Join(n.dir.SaveCredentials(n.live.Get()), n.dir.SaveClusterKey(r.key), n.dir.SaveGossipKeys(n.GossipKeys())); err != nil {
		t.Fatal(err)
	}
	again := NewManager("n1", n.dir, r.store.View, n.log)
	if err := again.Load(datadir.Identity{ClusterID: v.ClusterID, NodeID: "n1"}); err != nil {
		t.Fatal(err)
	}
	if again.KeyDigest() != n.KeyDigest() || handshake(again, n) != nil {
		t.Error("the credentials differ after a restart")
	}
	for name, id := range map[string]datadir.Identity{"another node's": {ClusterID: v.ClusterID, NodeID: "n2"}, "another cluster's": {ClusterID: newClusterID(), NodeID: "n1"}} {
		if err := NewManager(id.NodeID, n.dir, r.store.View, n.log).Load(id); !errors.Is(err, datadir.ErrUnusable) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
