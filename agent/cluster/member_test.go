package cluster

import (
	"context"
	"crypto/ecdsa"
	"log/slog"
	"testing"
	"time"

	"orch/agent/cluster/auth"
	"orch/agent/cluster/consensus"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

func applyCommand(t *testing.T, s *fsm.Store, index uint64, c fsm.Command) any {
	t.Helper()
	data, err := fsm.Encode(int64(index)*1000, c)
	if err != nil {
		t.Fatal(err)
	}
	result := s.Apply(index, 1, data)
	if err, ok := result.(error); ok {
		t.Fatalf("%T: %v", c, err)
	}
	return result
}

func openDir(t *testing.T, dir string) *datadir.Dir {
	t.Helper()
	f, err := datadir.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// testTimeout allows for a busy machine.
const testTimeout = 30 * time.Second

// stoppedMember is a Member that does not run. It embeds the components for brevity.
type stoppedMember struct {
	*Member
	*Views
	*Proposer
	*Quorum
	*Admitter
	*Leaver
	*Recoverer
}

// newStoppedMember returns a member with a state, but without a data directory, keys or a log.
func newStoppedMember(t testing.TB, c Config, store *fsm.Store) *stoppedMember {
	c.Logger = slog.New(slog.DiscardHandler)
	m := newMember(t.Context(), nil, store, c)
	return &stoppedMember{m, m.Views, m.Proposer, m.Quorum, m.Admitter, m.Leaver, m.Recoverer}
}

// newFounder returns n1, the stopped first member of a new cluster, with the cluster key.
func newFounder(t *testing.T, c Config) *stoppedMember {
	t.Helper()
	c.NodeID = "n1"
	n, clusterKey := newStoppedMember(t, c, fsm.NewStore()), pki.NewSealKey()
	initCluster, err := auth.NewCluster(clusterKey, time.Now().UnixMilli(), "root on n1")
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	applyCommand(t, n.Store, 1, initCluster)
	applyCommand(t, n.Store, 2, fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r1", APIAddr: "a1", Key: digestOf(t, key)}})
	n.Identity.UpdateInMemory(func(id *datadir.Identity) { id.ClusterID = initCluster.ClusterID })
	n.Auth.SetClusterKey(clusterKey)
	credentials := pki.Credentials{Cluster: initCluster.ClusterID, Key: key}
	if credentials.Cert, err = n.Auth.Sign(n.View(), pki.Identity{Cluster: initCluster.ClusterID, Node: "n1"}, key.Public(), pki.NodeCertLifetime); err != nil {
		t.Fatal(err)
	}
	if credentials.CAs, err = auth.Authorities(n.View()); err != nil {
		t.Fatal(err)
	}
	complete, err := credentials.Complete()
	if err != nil {
		t.Fatal(err)
	}
	n.Auth.SetCredentials(complete, clusterKey, nil)
	return n
}

func digestOf(t *testing.T, key *ecdsa.PrivateKey) string {
	t.Helper()
	digest, err := pki.KeyDigest(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	return digest
}

func closeLog(t *testing.T, n *consensus.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := n.Close(ctx); err != nil {
		t.Error(err)
	}
}
