package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const migratedWeb = `x-orch:
      hosts: [web.test]
      before: [/notes, add, migrated]
      rollout: {steady: 1s, healthy_within: 5m}`

// stallingRestic never ends the upload of an image or a directory while the file "stall" is beside it.
const stallingRestic = `#!/bin/sh
dir=$(dirname "$0")
case "$*" in backup*attachment.tar*)
	while [ -e "$dir/stall" ]; do touch "$dir/stalled"; sleep 0.2; done
esac
exec %s "$@"
`

// startMigratedShop returns a cluster whose repository has the second release of shop, which has migrated the
// data. dir has the cluster's stallingRestic.
func startMigratedShop(t *testing.T) (c *cluster, lost lostCluster, dir string) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can read the volumes")
	}
	runParallel(t)

	dir = t.TempDir()
	lost.repository = testutil.ResticRepository(t, filepath.Join(dir, "repository"))
	lost.passwordFile = filepath.Join(dir, "password")
	restic, err := exec.LookPath("restic")
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "restic"), fmt.Appendf(nil, stallingRestic, restic), 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}

	c = newVolumeCluster(t, 1, testdataImage(t, "notes"), func(n *testcluster.Node) {
		n.Wrapper = []string{"env", "PATH=" + dir + ":" + os.Getenv("PATH")}
	})
	c.commandTime = volumeWait
	c.must(os.WriteFile(lost.passwordFile, []byte(testutil.ResticPassword), 0o600))
	c.ctl("backup", "init", lost.repository, "--password-file", lost.passwordFile, "--export")

	_, err = c.release("one", workingWeb, "--wait", "5m")
	c.must(err)
	c.addNote("web", "before")

	_, err = c.release("two", migratedWeb, "--wait", "5m")
	c.must(err)
	c.ctl("backup", "now")
	return c, lost, dir
}

// replaceCluster destroys a cluster, and returns an empty one.
func (c *cluster) replaceCluster(t *testing.T, lost lostCluster) *cluster {
	c.must(c.Down())
	c.must(lost.unlock())

	next := newVolumeCluster(t, 1, c.image)
	next.commandTime = volumeWait
	return next
}

func TestRecoveryHasTheRollbackAlthoughAnUploadStalls(t *testing.T) {
	old, lost, dir := startMigratedShop(t)

	old.must(os.WriteFile(filepath.Join(dir, "stall"), nil, 0o644))
	file := filepath.Join(dir, "blog", "compose.yaml")
	old.must(os.MkdirAll(filepath.Join(dir, "blog", "site"), 0o755))
	old.must(os.WriteFile(filepath.Join(dir, "blog", "site", "index.html"), []byte("new"), 0o644))
	blog := "services: {blog: {image: " + old.image + ", expose: [8000], volumes: ['./site:/site:ro']}}"
	old.must(os.WriteFile(file, []byte(blog), 0o644))
	old.ctl("apply", "--yes", "--wait", "0", "-f", file)
	old.ctl("backup", "now", "-p", "blog", "--wait", "0")
	old.await("the export stalls", func() error {
		_, err := os.Stat(filepath.Join(dir, "stalled"))
		return err
	})

	old.ctl("rollback", "-p", "shop", "--with-data", "--to", "1", "--yes")

	var status api.RepositoryStatus
	old.must(json.Unmarshal([]byte(old.ctl("backup", "status", "-o", "json")), &status))
	if !status.Export.Pending {
		t.Errorf("the export = %+v, want that 'backup now' still waits for the whole one", status.Export)
	}

	c := old.replaceCluster(t, lost)
	c.expectRejected("(still stopped: blog)", lost.restore()...) // its directory was never stored
	c.awaitHealthy("web", 1)
	c.wantNotes("web", "before")
}

func TestRecoveryWithoutTheRollbackLeavesTheProjectStopped(t *testing.T) {
	old, lost, _ := startMigratedShop(t)

	old.ctl("backup", "init", lost.repository, "--export=false")
	old.ctl("rollback", "-p", "shop", "--with-data", "--to", "1", "--yes")
	old.addNote("web", "after")
	old.ctl("backup", "now")

	c := old.replaceCluster(t, lost)
	out, err := c.via.Ctl(c.ctx, lost.restore()...)
	for _, want := range []string{"Project shop is stopped, because deployment 3",
		"orchctl apply -p shop -f FILE --prune", "started 0 services", "not everything is back (still stopped: "} {
		if err == nil || !strings.Contains(out, want) {
			t.Fatalf("error = %v, want a failure and %q in:\n%s", err, want, out)
		}
	}

	_, err = c.release("one", workingWeb, "-p", "shop", "--prune")
	c.must(err)
	c.ctl("start", "-p", "shop")
	c.wantNotes("web", "before", "after")
}
