package testcluster

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCtlLeavesSlowRequestsOutOfItsResult(t *testing.T) {
	const script = `#!/bin/sh
echo 'waiting: the node at /run/orchd.sock has not responded yet' >&2
echo 'waiting (1m8s): the cluster has no leader' >&2
echo 'waiting: web/1 is starting' >&2
echo token
`
	n := &Node{Orchctl: filepath.Join(t.TempDir(), "orchctl"), cluster: &Cluster{Binaries: &Binaries{}}}
	if err := os.WriteFile(n.Orchctl, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}

	got, err := n.Ctl(t.Context(), "token", "show", "-q")
	if want := "waiting: web/1 is starting\ntoken\n"; got != want || err != nil {
		t.Errorf("output = %q, %v; want %q", got, err, want)
	}
}
