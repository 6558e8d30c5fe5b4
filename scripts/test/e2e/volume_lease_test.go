package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
)

func TestOwnerStopsWritingWhenItsDaemonDies(t *testing.T) {
	runParallelIdle(t)
	useRaceDetector(t)
	c := newVolumeCluster(t, 1, testdataImage(t, "notes"))
	c.apply(notesSpec("db", "grace: 5m", "volumes: [{name: db, target: /data, backup: {}, if_lost: restore, restore_after: 30s}]"))
	node, dir := c.via, filepath.Join(c.via.VolumeDir(), "db")
	c.awaitHealthy("db", 1)
	c.addNote("db", "kept")
	running := append([]string{"ps", "-q"}, c.dockerFilter("db")...)
	c.must(os.WriteFile(filepath.Join(dir, "hold"), nil, 0o600)) // the container ignores SIGTERM

	node.Kill()
	c.await("the container has ended", func() error {
		if out, err := testcluster.Docker(c.ctx, running...); err != nil || strings.TrimSpace(out) != "" {
			return fmt.Errorf("docker ps = %q, %v", out, err)
		}
		return nil
	})
	if _, err := os.Stat(filepath.Join(dir, "stopping")); err != nil {
		t.Errorf("the container was killed without a stop signal: %v", err)
	}
	const reason = "the lease of volume db expired"
	if log := node.Log(50); !strings.Contains(log, reason) {
		t.Errorf("the log lacks %q:\n%s", reason, log)
	}

	c.must(os.Remove(filepath.Join(dir, "hold")))
	c.must(node.Start(c.ctx))
	c.awaitOutput(reason, "events")
	c.awaitHealthy("db", 1)
	c.wantNotes("db", "kept")
}
