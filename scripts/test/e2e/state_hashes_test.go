package e2e

import (
	"archive/tar"
	"bytes"
	"io"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"orch/agent/api"
	"orch/fsm"
	"orch/scripts/testkit/testcluster"
)

// expectEqualStates makes the running nodes compare their states, and fails if they find a difference.
func (c *cluster) expectEqualStates() {
	c.t.Helper()
	var members []testcluster.Member
	for _, n := range c.Nodes {
		if n.Running() {
			members = append(members, n.Member())
		}
	}
	if len(members) < 2 {
		c.t.Fatalf("%d nodes run, want at least 2 to compare", len(members))
	}
	_, err := testcluster.CompareStates(c.ctx, members...)
	c.must(err)
}

// encodedState returns a node's state as its release writes it into a snapshot.
func (c *cluster) encodedState(n *testcluster.Node) []byte {
	c.t.Helper()
	client := api.NewClient(n.Socket, nil)
	defer client.Close()
	var file bytes.Buffer
	c.await("a snapshot file", func() error {
		file.Reset()
		return client.Archive(c.ctx, true, &file)
	})
	for archive := tar.NewReader(&file); ; {
		header, err := archive.Next()
		c.must(err)
		if header.Name == "state.bin" {
			encoded, err := io.ReadAll(archive)
			c.must(err)
			return encoded
		}
	}
}

// writeRaftSnapshot makes a node begin with this state at its next start. Raft itself would write a snapshot
// only after thousands of commands.
func (c *cluster) writeRaftSnapshot(n *testcluster.Node, encoded []byte) {
	c.t.Helper()
	state, err := fsm.ReadSnapshot(bytes.NewReader(encoded))
	c.must(err)
	var voters raft.Configuration
	for _, o := range state.Nodes {
		voter := raft.Server{ID: raft.ServerID(o.ID), Address: raft.ServerAddress(o.RaftAddr)}
		voters.Servers = append(voters.Servers, voter)
	}
	store, err := raft.NewFileSnapshotStore(filepath.Join(n.Dir, "data"), 2, io.Discard)
	c.must(err)
	_, transport := raft.NewInmemTransport("")
	sink, err := store.Create(1, state.Applied, state.Term, voters, state.Applied, transport)
	c.must(err)
	_, err = sink.Write(encoded)
	c.must(err)
	c.must(sink.Close())
}

// flipStateBit restarts a node with one wrong bit in its state, under valid checksums, and begins a comparison.
func (c *cluster) flipStateBit(n *testcluster.Node) {
	c.t.Helper()
	state, err := fsm.ReadSnapshot(bytes.NewReader(c.encodedState(n)))
	c.must(err)
	state.TurnFloor ^= 1
	var encoded bytes.Buffer
	c.must(fsm.WriteSnapshot(&encoded, state))
	c.must(n.Stop(time.Minute))
	c.writeRaftSnapshot(n, encoded.Bytes())
	c.must(n.Start(c.ctx))
	c.awaitSuccess("", "label", n.ID, "memory=bad")
}

func TestDifferentStateIsReportedUntilTheNodeRejoins(t *testing.T) {
	runParallelIdle(t)
	c, ctx := startCluster(t, 3, "")
	c.expectEqualStates()
	wrong := c.Nodes[2]
	c.flipStateBit(wrong)
	for _, n := range c.Nodes {
		c.on(n).awaitOutput("the state of n3 differs from that of n1, n2", "status")
	}
	c.expectOutput("'orchd reset'", "status")
	c.expectRejected("the state of n3 differs", "status", "--check")

	c.must(wrong.Stop(time.Minute))
	orchd := filepath.Join(binaries.Dir, "orchd")
	c.await("the reset", func() error {
		return exec.CommandContext(ctx, orchd, "reset", "--data-dir", filepath.Join(wrong.Dir, "data")).Run()
	})
	c.must(wrong.Start(ctx))
	_, err := wrong.Join(ctx, c.Nodes[0])
	c.must(err)
	c.expectEqualStates()
	c.awaitSuccess("", "status", "--check")
}

func TestDifferentStatesWithoutMajorityNameAllNodes(t *testing.T) {
	runParallelIdle(t)
	c, ctx := startCluster(t, 2, "")
	c.expectEqualStates()
	c.flipStateBit(c.Nodes[1])
	c.awaitOutput("the states of n1, n2 differ", "status")
	c.expectOutput("'orchctl recover'", "status")

	rejoinFromSnapshot(t, ctx, c.Nodes[1], c.Nodes[0])
	c.expectEqualStates()
}
