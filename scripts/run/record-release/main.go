// Command record-release runs the unchanged programs of a release, and keeps what its node has stored as a fixture:
// a snapshot, later log entries, keys, volumes, and the state that the release itself has computed from them.
// The keys belong to this throwaway cluster. Run it from the top of the repository:
//
//	go run ./scripts/run/record-release COMMIT
package main

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const fixtureDir = "agent/testdata/releases"

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: record-release COMMIT")
		os.Exit(2)
	}

	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "record-release:", err)
		os.Exit(1)
	}
}

func run(arg string) error {
	if arg == testutil.RecordedSite { // a node starts this program as its container
		return testutil.ServeRecordedSite()
	}
	return record(arg)
}

func record(commit string) (err error) {
	fixture := filepath.Join(fixtureDir, commit+".zip")
	if _, err := os.Stat(fixture); err == nil {
		return fmt.Errorf("%s exists, and a fixture is never written again", fixture)
	}

	dir, err := os.MkdirTemp("", "record")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	cluster, err := newCluster(commit, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Down()) }()

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	node := cluster.Nodes[0]
	state, err := makeHistory(ctx, cluster)
	if err != nil {
		return fmt.Errorf("%w\n%s", err, node.Log(20))
	}

	return writeFixture(fixture, filepath.Join(dir, "fixture"), node, state)
}

func newCluster(commit, dir string) (*testcluster.Cluster, error) {
	orchd, err := testcluster.ReleasedProgram(".", commit, "orchd")
	if err != nil {
		return nil, err
	}
	if _, err := testcluster.ReleasedProgram(".", commit, "orchctl"); err != nil {
		return nil, err
	}
	site, err := os.Executable()
	if err != nil {
		return nil, err
	}

	cluster := testcluster.New(&testcluster.Binaries{Dir: filepath.Dir(orchd), Engine: "process", Image: "unused"}, dir, 2)
	for _, n := range cluster.Nodes {
		n.Binary, n.WorkDir = orchd, dir
		n.ExtraArgs = []string{"--process-image=" + testutil.RecordedSite + "=" + site}
	}
	return cluster, nil
}

// writeFixture packs the directories of a stopped node, by way of a copy in staging.
func writeFixture(fixture, staging string, node *testcluster.Node, state []byte) error {
	err := errors.Join(
		os.CopyFS(filepath.Join(staging, "data"), os.DirFS(filepath.Join(node.Dir, "data"))),
		os.CopyFS(filepath.Join(staging, "volumes"), os.DirFS(node.VolumeDir())),
		os.RemoveAll(filepath.Join(staging, "data", "processes")), // the engine's, with process IDs of this machine
		os.WriteFile(filepath.Join(staging, "state.bin"), state, 0o644),
		os.MkdirAll(fixtureDir, 0o755),
	)
	if err != nil {
		return err
	}

	file, err := os.Create(fixture)
	if err != nil {
		return err
	}
	archive := zip.NewWriter(file)
	return errors.Join(archive.AddFS(os.DirFS(staging)), archive.Close(), file.Close())
}
