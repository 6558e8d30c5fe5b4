package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const restoredFile = `name: PROJECT
services:
  web:
    image: IMAGE-app
    expose: [8000]
    volumes: ["store:/data", "./seed:/seed/data:ro"]
    secrets: [{source: token, target: /run/token}]
    x-orch: {hosts: [PROJECT.test], rollout: {steady: 100ms, healthy_within: 5m}}
volumes:
  store: {x-orch: {backup: {verify: [/notes, list]}}}
secrets: {token: {file: ./token}}
`

// lostCluster is what outlives a cluster.
type lostCluster struct {
	id, repository, passwordFile string
}

func (l lostCluster) restore(flags ...string) []string {
	return append([]string{"backup", "restore", l.repository, "--password-file", l.passwordFile, "--yes"}, flags...)
}

// unlock removes the locks of the restics that the test has killed.
func (l lostCluster) unlock() error {
	return exec.Command("restic", "-r", l.repository, "-p", l.passwordFile, "--no-cache", "unlock", "--remove-all").Run()
}

// files returns the repository's files and the times of their directories, which any write changes.
func (l lostCluster) files(t *testing.T) map[string]string {
	t.Helper()
	found := map[string]string{}
	err := filepath.WalkDir(l.repository, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			found[path] = info.ModTime().String()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// Two projects have the same names in their files. They are rehearsed beside their cluster, and restored
// when it is gone, with an image that then exists only in the repository.
func TestClusterIsRestoredFromItsRepository(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can read the volumes")
	}
	runParallel(t)
	dir := t.TempDir()
	lost := lostCluster{repository: testutil.ResticRepository(t, filepath.Join(dir, "repository")), passwordFile: filepath.Join(dir, "password")}
	old := newVolumeCluster(t, 1, testdataImage(t, "notes"))
	old.must(os.WriteFile(lost.passwordFile, []byte(testutil.ResticPassword+"\n"), 0o600))
	imageID := deployForRestore(old, dir)
	old.ctl("backup", "init", lost.repository, "--password-file", lost.passwordFile, "--export")
	old.expectTexts("backup now", "the export is stored", "volume shop-store", "volume cache", "all data: it has no key 'backup'")
	status, err := old.via.Status(old.ctx)
	old.must(err)
	lost.id = status.ClusterID
	// In a copy, no verification by the old cluster can pass for a write of the new ones.
	original := lost.repository
	old.await("the repository is copied", func() error {
		lost.repository = t.TempDir()
		return os.CopyFS(lost.repository, os.DirFS(original))
	})
	old.must(lost.unlock())
	before := lost.files(t)

	rehearsal := newVolumeCluster(t, 1, old.image)
	rehearsal.expectRejected("still answers at "+old.via.IP, lost.restore()...)
	rehearsal.expectRejected("finds no repository", "backup", "restore", filepath.Join(dir, "missing"), "--password-file", lost.passwordFile, "--yes")
	if _, err := os.Stat(filepath.Join(dir, "missing")); err == nil {
		t.Error("a restore has created the directory of a repository")
	}
	rehearsal.expectTexts(strings.Join(lost.restore("--rehearse"), " "), "restored 2 volumes and verified 2 backups")
	if rows, err := rehearsal.via.PS(rehearsal.ctx); err != nil || len(rows) > 0 {
		t.Errorf("containers of the rehearsal = %+v, %v; want none", rows, err)
	}
	rehearsal.expectTexts("start -p shop --wait 0", "hold real credentials")
	rehearsal.wantNotes("shop", "of-shop")
	rehearsal.expectRejected("No new backups", "backup", "status")
	rehearsal.expectRejected("in a rehearsal", "backup", "now")
	if after := lost.files(t); !maps.Equal(before, after) {
		t.Errorf("the repository after a rehearsal = %v, want %v", after, before)
	}

	old.must(old.Down())
	rehearsal.expectRejected("stays one", lost.restore()...)
	rehearsal.must(rehearsal.Down())
	_, err = testcluster.Docker(old.ctx, "rmi", "-f", imageID)
	old.must(err)
	checkRestore(newVolumeCluster(t, 2, old.image), lost)
}

// deployForRestore returns the ID of the image that the projects use.
func deployForRestore(c *cluster, dir string) (imageID string) {
	write := func(name, content string) {
		c.must(os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		c.must(os.WriteFile(filepath.Join(dir, name), []byte(strings.ReplaceAll(content, "IMAGE", c.image)), 0o644))
	}
	write("image/Dockerfile", "FROM IMAGE\nCOPY Dockerfile /\n")
	imageID, err := testcluster.Docker(c.ctx, "build", "-q", "-t", c.image+"-app", filepath.Join(dir, "image"))
	c.must(err)
	imageID = strings.TrimSpace(imageID)
	c.t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", "-f", imageID, c.image+"-app") })
	c.ctl("project", "create", "shop", "--host", "shop.test")
	for _, project := range []string{"blog", "shop"} {
		write(project+"/compose.yaml", strings.ReplaceAll(restoredFile, "PROJECT", project))
		write(project+"/seed/notes", "seed of "+project)
		write(project+"/token", "token of "+project)
		c.ctl("apply", "--yes", "--wait", "0", "-f", filepath.Join(dir, project, "compose.yaml"))
		c.addNote(project, "of-"+project)
	}
	c.apply(strings.Replace(notesSpec("cache", "volumes: [{name: cache, target: /data}]"), "IMAGE", "IMAGE-app", 1))
	c.addNote("cache", "never-backed-up")
	c.ctl("grant", "ci", "--role", "deploy", "--project", "shop", "--out", filepath.Join(dir, "ci.bundle"))
	return imageID
}

func checkRestore(c *cluster, lost lostCluster) {
	c.via = c.Nodes[1] // its commands go through the leader
	c.expectTexts(strings.Join(lost.restore("-p", "shop"), " "), "restored 1 volume and started 1 service", "orchctl grant ci --role deploy --project shop")
	c.wantNotes("shop", "of-shop")
	out, err := c.via.Ctl(c.ctx, lost.restore("-o", "json")...)
	if err == nil || !strings.Contains(out, "not everything is back (still stopped: cache)") {
		c.t.Fatalf("error = %v, want that cache is still stopped:\n%s", err, out)
	}
	var report api.ClusterRestoreReport
	c.must(json.NewDecoder(strings.NewReader(out)).Decode(&report)) // the error follows the report
	if got := fmt.Sprint(report.Started, report.Stopped); got != "[web] [cache]" {
		c.t.Fatalf("started and stopped = %s, want web and cache: %+v", got, report)
	}
	c.wantNotes("blog", "of-blog")
	if c.owner("store") == c.owner("shop-store") {
		c.t.Error("both volumes are on one node, want them spread")
	}
	for service, project := range map[string]string{"web": "blog", "shop-web": "shop"} {
		for path, want := range map[string]string{"/run/token": "token of ", "/seed/data/notes": "seed of "} {
			if out, err := testcluster.Docker(c.ctx, "cp", "-L", c.containers(service)[0]+":"+path, "-"); !strings.Contains(out, want+project) {
				c.t.Errorf("%s of %s = %q, %v; want %q", path, service, out, err, want+project)
			}
		}
	}
	c.expectRejected("Nothing was changed", lost.restore()...) // cache is still stopped
	c.ctl("backup", "now")

	// The commands that it prints work as they are.
	for _, step := range report.Next {
		script := strings.ReplaceAll(strings.Join(step.Commands, "\n"), "=FILE", "="+lost.passwordFile)
		script = strings.ReplaceAll(script, "--abandon-data", "--abandon-data --yes")
		cmd := exec.CommandContext(c.ctx, "sh", "-ec", script)
		cmd.Dir, cmd.Env = c.t.TempDir(), append(os.Environ(), "PATH="+binaries.Dir+":"+os.Getenv("PATH"), "ORCH_ADDR="+c.via.Socket, "RESTIC_CACHE_DIR="+c.t.TempDir())
		if strings.HasPrefix(script, "export") { // this cluster's own backups would hold the lock
			c.wantNotes("cache")
			c.await("the cluster is healthy", func() error { _, err := c.via.Ctl(c.ctx, "status", "--check"); return err })
			c.must(c.Down())
			c.must(lost.unlock())
		}
		if out, err := cmd.CombinedOutput(); err != nil {
			c.t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	list := exec.CommandContext(c.ctx, "restic", "-r", lost.repository, "-p", lost.passwordFile, "--no-cache", "snapshots")
	if out, err := list.CombinedOutput(); err != nil || strings.Contains(string(out), lost.id) || !strings.Contains(string(out), "file=export.json") {
		c.t.Errorf("snapshots = %s, %v; want only those of the new cluster", out, err)
	}
}
