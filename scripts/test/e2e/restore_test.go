package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// All nodes are lost, leaving only a scheduled snapshot and a copy of the cluster key. The test
// runs the exact commands from docs/recovery.md. Without the key the restore is rejected. With it,
// the services run as before, including the secret in their environment.
func TestRestoreSnapshotIntoNewCluster(t *testing.T) {
	runParallel(t)
	page, err := os.ReadFile("../../../docs/recovery.md")
	if err != nil {
		t.Fatal(err)
	}
	// runDocumented runs a command that must appear on the page. It adds --yes, because there is no
	// terminal.
	runDocumented := func(ctx context.Context, n *testcluster.Node, command string) (string, error) {
		t.Helper()
		if !bytes.Contains(page, []byte("\n    orchctl "+command+" ")) {
			t.Errorf("docs/recovery.md does not contain 'orchctl %s': keep the page and this test in sync", command)
		}
		return n.Ctl(ctx, append(strings.Fields(command), "--yes")...)
	}
	dir := t.TempDir()
	var lost string
	t.Run("save", func(t *testing.T) { lost = saveSnapshotsWithSecret(t, dir, "monday.snap", "cluster.key") })
	if lost == "" {
		t.FailNow()
	}
	c, ctx := startCluster(t, 2, "")
	n := c.Nodes[0]
	n.WorkDir = dir
	s, err := n.Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	out, err := runDocumented(ctx, n, "snapshot restore monday.snap")
	if want := fmt.Sprintf("acts secret_env.ACTS_X: encrypted by cluster %s, so cluster %s cannot decrypt it: pass the original cluster's key with --cluster-key FILE", lost, s.ClusterID); err == nil || !strings.Contains(out, want) {
		t.Errorf("without the key: %v\n%s\nwant %q", err, out, want)
	}
	if s, err = n.Status(ctx); err != nil || len(s.Services) != 0 {
		t.Fatalf("the rejected restore changed the cluster: %+v, %v", s, err)
	}
	for _, want := range []string{"1 service restored", "0 services restored"} {
		if out, err = runDocumented(ctx, n, "snapshot restore monday.snap --cluster-key cluster.key"); err != nil || !strings.Contains(out, want) || strings.Contains(out, secretValue) {
			t.Fatalf("want %q: %v\n%s", want, err, out)
		}
	}
	rows, err := n.WaitHealthy(stepContext(t, ctx, 60*time.Second), 2)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rows {
		checkEnv(t, ctx, r, "ACTS_X="+secretValue)
	}
	if out, err = n.Ctl(ctx, "snapshot", "restore", "by-hand.snap", "--cluster-key", "cluster.key", "--yes"); err != nil || !strings.Contains(out, "0 services restored") {
		t.Errorf("the manual snapshot differs from the scheduled one: %v\n%s", err, out)
	}
	c.expectEqualStates()
}

// saveSnapshotsWithSecret runs a cluster whose service has a secret and was scaled manually. It
// saves a scheduled snapshot, a manual one and the cluster key in dir, and returns the cluster ID.
func saveSnapshotsWithSecret(t *testing.T, dir, file, key string) string {
	c, ctx := startCluster(t, 1, withSecret(actsSpec(1, 4), secretValue))
	n := c.Nodes[0]
	n.WorkDir = dir
	if _, err := n.Ctl(ctx, "scale", "acts", "2"); err != nil {
		t.Fatal(err)
	}
	rows, err := n.WaitHealthy(stepContext(t, ctx, 60*time.Second), 2)
	if err != nil {
		t.Fatal(err)
	}
	checkEnv(t, ctx, rows[0], "ACTS_X="+secretValue)
	if _, err := n.Ctl(ctx, "snapshot", "save", "by-hand.snap"); err != nil {
		t.Fatal(err)
	}
	if err := n.Stop(10 * time.Second); err != nil {
		t.Error(err)
	}
	kept := filepath.Join(dir, "kept")
	n.ExtraArgs = []string{"--snapshot-to=" + kept, "--snapshot-every=10s", "--snapshot-keep=2"}
	if err := n.Start(ctx); err != nil {
		t.Fatal(err)
	}
	var scheduled []string
	err = testcluster.Poll(stepContext(t, ctx, 30*time.Second), 100*time.Millisecond, func() (err error) {
		scheduled, err = filepath.Glob(filepath.Join(kept, "orch-*.snap"))
		if err == nil && len(scheduled) == 0 {
			err = fmt.Errorf("nothing in %s", kept)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(scheduled[0], filepath.Join(dir, file)); err != nil {
		t.Fatal(err)
	}
	for _, f := range []string{file, "by-hand.snap"} {
		if out, err := n.Ctl(ctx, "snapshot", "inspect", f); err != nil || !strings.Contains(out, "2 (manual)") {
			t.Errorf("%s: %v\n%s", f, err, out)
		}
		if b, err := os.ReadFile(filepath.Join(dir, f)); err != nil || bytes.Contains(b, []byte(secretValue)) {
			t.Errorf("the secret is in %s, %v", f, err)
		}
	}
	b, err := os.ReadFile(filepath.Join(n.Dir, "data", "cluster.key"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, key), b, 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := n.Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return s.ClusterID
}

// secretValue is a value for secret_env.
const secretValue = "s3cr3t-c0ffee-value"

// withSecret adds the secret variable ACTS_X to a spec.
func withSecret(spec, value string) string {
	return strings.Replace(spec, "env:", "secret_env: {ACTS_X: "+value+"}\nenv:", 1)
}

// checkEnv checks that a row's container has an environment variable.
func checkEnv(t *testing.T, ctx context.Context, r testcluster.Row, variable string) {
	t.Helper()
	if binaries.Engine != "docker" {
		return
	}
	id, err := testcluster.ContainerID(ctx, r)
	if err != nil {
		t.Fatal(err)
	}
	if env, err := testcluster.Docker(ctx, "inspect", "-f", "{{.Config.Env}}", id); err != nil || !strings.Contains(env, variable) {
		t.Errorf("container %d does not have %s: %v, %s", r.Number, variable, err, env)
	}
}
