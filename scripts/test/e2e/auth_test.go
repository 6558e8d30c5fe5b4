package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// remoteUser runs orchctl as if on another machine, with a separate home directory and no local
// socket.
type remoteUser struct{ home string }

func (u remoteUser) ctl(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(binaries.Dir, "orchctl"), args...)
	cmd.Env = []string{"HOME=" + u.home, "XDG_CONFIG_HOME=" + u.home}
	cmd.Dir = u.home
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// grantAndLogIn returns a logged-in user with the given role.
func grantAndLogIn(t *testing.T, ctx context.Context, by *testcluster.Node, name, role string, flags ...string) remoteUser {
	t.Helper()
	user := remoteUser{t.TempDir()}
	bundle := filepath.Join(user.home, name+".bundle")
	if out, err := by.Ctl(ctx, append([]string{"grant", name, "--role", role, "--out", bundle}, flags...)...); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if info, err := os.Stat(bundle); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the bundle: %v, %v", info, err)
	}
	if out, err := user.ctl(ctx, "login", bundle); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return user
}

// checkRevokedAdmin lets p-admin, who has granted eve, revoke their own access.
func checkRevokedAdmin(t *testing.T, ctx context.Context, n *testcluster.Node, admin remoteUser) {
	t.Helper()
	ctl := func(args ...string) string {
		t.Helper()
		out, err := n.Ctl(ctx, args...)
		if err != nil {
			t.Fatalf("%v: %v, %s", args, err, out)
		}
		return out
	}

	token := ctl("token", "show")
	// The node may close the connection before it has responded.
	out, _ := admin.ctl(ctx, "--addr", n.IP+":7480", "revoke", "p-admin")
	if ctl("token", "show") == token {
		t.Errorf("the join token is the same after: %s", out)
	}
	if out := ctl("status"); !strings.Contains(out, "may have a copy of the bundle of eve") {
		t.Errorf("status does not name the bundle that p-admin has granted:\n%s", out)
	}

	grantAndLogIn(t, ctx, n, "eve", "admin")
	if out := ctl("status"); strings.Contains(out, "may have a copy") {
		t.Errorf("status names a bundle that was replaced:\n%s", out)
	}

	if out := ctl("revoke", "eve"); !strings.Contains(out, "replaced the join token") {
		t.Errorf("revoke eve printed %q, want it to say that the join token was replaced", out)
	}
}

// Remote users can do exactly what their role allows, on every node, and lose access as soon as
// they are revoked. Every change records who made it.
func TestRolesAreEnforced(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 3, actsSpec(1, 10))
	n1, n2 := c.Nodes[0], c.Nodes[1]
	if _, err := n1.WaitHealthy(stepContext(t, ctx, 30*time.Second), 1); err != nil {
		t.Fatal(err)
	}
	users := map[string]remoteUser{}
	for _, role := range []string{"read", "deploy", "admin"} {
		users[role] = grantAndLogIn(t, ctx, n1, "p-"+role, role)
	}
	for _, x := range []struct {
		args []string
		may  string
	}{
		{[]string{"ps"}, "read deploy admin"},
		{[]string{"trust"}, "read deploy admin"},
		{[]string{"scale", "acts", "2"}, "deploy admin"},
		{[]string{"token", "show"}, "admin"},
		{[]string{"grant", "eve", "--role", "admin"}, "admin"},
		{[]string{"drain", "n3", "--deadline", "10s"}, "admin"},
		{[]string{"undrain", "n3"}, "admin"},
	} {
		for role, user := range users {
			out, err := user.ctl(ctx, append([]string{"--addr", n2.IP + ":7480"}, x.args...)...)
			if allowed := slices.Contains(strings.Fields(x.may), role); (err == nil) != allowed || !allowed && !strings.Contains(out, "orchctl grant p-"+role) {
				t.Errorf("%s: %v: %v, %s", role, x.args, err, out)
			}
		}
	}
	for ttl, want := range map[string]string{"8784h": time.Now().Add(8784 * time.Hour).Local().Format(time.DateOnly), "8785h": "expected 1m to 366d"} {
		if out, _ := n1.Ctl(ctx, "grant", "longest", "--role", "read", "--ttl", ttl, "--out", filepath.Join(t.TempDir(), "b")); !strings.Contains(out, want) {
			t.Errorf("output for --ttl %s = %q, want %q", ttl, out, want)
		}
	}
	checkScopedUser(t, ctx, n1, n2)
	outsider := remoteUser{t.TempDir()}
	if out, err := outsider.ctl(ctx, "--addr", n1.IP+":7480", "ps"); err == nil || !strings.Contains(out, "orchctl login") {
		t.Errorf("user without credentials: %v, %s", err, out)
	}
	if out, err := users["admin"].ctl(ctx, "revoke", "p-deploy"); err != nil {
		t.Fatal(out)
	}
	err := testcluster.Poll(stepContext(t, ctx, 10*time.Second), 20*time.Millisecond, func() error {
		for _, n := range c.Nodes {
			if out, err := users["deploy"].ctl(ctx, "--addr", n.IP+":7480", "ps"); err == nil || !strings.Contains(out, "has no access") {
				return fmt.Errorf("%s accepted a revoked user: %s", n.ID, out)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	out, err := users["read"].ctl(ctx, "events")
	if err != nil {
		t.Fatal(out)
	}
	for _, want := range []string{"2 containers (by p-", "p-deploy (by p-admin)", "eve has the role admin (by p-admin)", " on n1)"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}

	checkRevokedAdmin(t, ctx, n1, users["admin"])
}

// Each kind of invalid token gets its own error, and retrying an interrupted join does not use the
// token twice.
func TestJoinTokenErrors(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 1, "")
	n1 := c.Nodes[0]
	other := testcluster.New(binariesFor(t), filepath.Join(c.Dir, "o"), 1).Nodes[0]
	other.ID = "n1"
	t.Cleanup(other.Kill)
	if err := other.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if out, err := other.Ctl(ctx, "init"); err != nil {
		t.Fatal(out)
	}
	foreign, err := other.Ctl(ctx, "token", "show", "-q")
	if err != nil {
		t.Fatal(err)
	}
	rotate := func(args ...string) string {
		t.Helper()
		out, err := n1.Ctl(ctx, append([]string{"token", "rotate", "-q"}, args...)...)
		if err != nil {
			t.Fatal(out)
		}
		return strings.TrimSpace(out)
	}
	superseded := rotate()
	expired := rotate("--ttl", "1s")
	joiner := testcluster.AddNode(c.Cluster, "n2", strings.TrimSuffix(n1.IP, ".1")+".2")
	if err := joiner.Start(ctx); err != nil {
		t.Fatal(err)
	}
	expectRejected := func(name, token, want string) {
		t.Helper()
		out, err := joiner.JoinWithToken(ctx, n1, token)
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v, %s; want %q", name, err, out, want)
		}
		if token != "" && strings.Contains(out, token[20:60]) {
			t.Errorf("%s: the token is shown: %s", name, out)
		}
	}
	err = testcluster.Poll(stepContext(t, ctx, 20*time.Second), 200*time.Millisecond, func() error {
		out, err := n1.Ctl(ctx, "token", "show")
		if err == nil && !strings.Contains(out, "no longer valid") {
			err = fmt.Errorf("the token is still valid: %s", out)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	expectRejected("expired", expired, "expired")
	good := rotate("--uses", "1")
	expectRejected("none", "", "orchctl token show")
	expectRejected("truncated", good[:70], "copy the whole line")
	expectRejected("a wrong letter", good[:40]+differentLetter(good[40])+good[41:], "copy it again")
	expectRejected("superseded", superseded, "invalid join token: run")
	expectRejected("from another cluster", foreign, "does not belong to the cluster that issued the token")
	// The node is admitted but cannot save its identity.
	block := filepath.Join(joiner.Dir, "data", "node.json")
	if err := os.MkdirAll(filepath.Join(block, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	if out, err := joiner.JoinWithToken(ctx, n1, good); err == nil {
		t.Fatalf("joined without an identity on disk: %s", out)
	}
	if err := os.RemoveAll(block); err != nil {
		t.Fatal(err)
	}
	if out, err := joiner.JoinWithToken(ctx, n1, good); err != nil {
		t.Errorf("retrying the join failed: %s", out)
	}
	late := testcluster.AddNode(c.Cluster, "n3", strings.TrimSuffix(n1.IP, ".1")+".3")
	if err := late.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if out, err := late.JoinWithToken(ctx, n1, good); err == nil || !strings.Contains(out, "has no uses left") {
		t.Errorf("used up: %v, %s", err, out)
	}
	// Join through a follower, with a token that another node created.
	fresh, err := joiner.Ctl(ctx, "token", "rotate", "-q")
	if err != nil {
		t.Fatal(fresh)
	}
	if out, err := late.JoinWithToken(ctx, joiner, fresh); err != nil {
		t.Error(out)
	}
}

func differentLetter(c byte) string {
	if c == 'a' {
		return "b"
	}
	return "a"
}

// A live node that is removed is excluded immediately, logs that and exits. The other nodes
// continue, and it can rejoin.
func TestRemovedNodeIsExcluded(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 3, actsSpec(3, 3))
	n1, removed := c.Nodes[0], c.Nodes[2]
	if _, err := n1.WaitHealthy(stepContext(t, ctx, 60*time.Second), 3); err != nil {
		t.Fatal(err)
	}
	if out, err := n1.Ctl(ctx, "transfer", n1.ID); err != nil && !strings.Contains(out, "saw no new leader") {
		t.Log(out)
	}
	if out, err := n1.Ctl(ctx, "remove", removed.ID); err == nil || !strings.Contains(out, "--force") {
		t.Errorf("a live node was removed without --force: %v, %s", err, out)
	}
	if out, err := n1.Ctl(ctx, "remove", removed.ID, "--force"); err != nil {
		t.Fatal(out)
	}
	err := testcluster.Poll(stepContext(t, ctx, 30*time.Second), 50*time.Millisecond, func() error {
		if removed.Running() {
			return fmt.Errorf("the removed node is still running: %s", removed.Log(3))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if log := removed.Log(20); !strings.Contains(log, "set its data aside") {
		t.Errorf("the log does not mention the moved data:\n%s", log)
	}
	err = testcluster.Poll(stepContext(t, ctx, 60*time.Second), 50*time.Millisecond, func() error {
		rows, err := n1.WaitHealthy(ctx, 3)
		for _, r := range rows {
			if r.Node == removed.ID {
				return fmt.Errorf("a row is still on the removed node: %+v", r)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	// The gossip key that it knew is rotated automatically.
	err = testcluster.Poll(stepContext(t, ctx, 60*time.Second), 100*time.Millisecond, func() error {
		out, err := n1.Ctl(ctx, "events")
		if err == nil && !strings.Contains(out, "removed the old gossip key") {
			err = fmt.Errorf("%s", out)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	if err := removed.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if out, err := removed.Join(ctx, n1); err != nil {
		t.Errorf("rejoin failed: %s", out)
	}
}

// During the rotation no request fails and the leader stays. Afterwards every node has a
// certificate from the new CA, a bundle from the old CA is rejected with an explanation, and nodes
// can still join.
func TestCARotatesUnderLoad(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, actsSpec(3, 3), "--profile=cloud") // as in TestClusterSurvivesHostileTraffic
	n1 := c.Nodes[0]
	if _, err := n1.WaitHealthy(stepContext(t, ctx, 60*time.Second), 3); err != nil {
		t.Fatal(err)
	}
	user := grantAndLogIn(t, ctx, n1, "bob", "read")
	before := raftTerm(t, ctx, n1)
	load, stop := context.WithCancel(ctx)
	var l testcluster.Load
	ended := make(chan struct{})
	go func() { l.Run(load, c.Nodes[1], "/api/v1/categories", 2*time.Millisecond); close(ended) }()
	if out, err := n1.Ctl(ctx, "ca", "rotate"); err != nil || !strings.Contains(out, "orchctl grant bob --role read") {
		t.Fatal(err, out)
	}
	if out, err := n1.Ctl(ctx, "gossip", "rotate"); err != nil {
		t.Fatal(out)
	}
	issuers := map[string]bool{}
	err := testcluster.Poll(stepContext(t, ctx, 60*time.Second), 100*time.Millisecond, func() error {
		clear(issuers)
		for _, n := range c.Nodes {
			out, err := n.Ctl(ctx, "trust", "-o", "json")
			if err != nil {
				return err
			}
			var x struct {
				Node        struct{ CA string }
				Authorities []struct{ Digest string }
				Gossip      []struct{ ID string }
			}
			if err := json.Unmarshal([]byte(out), &x); err != nil {
				return err
			}
			if len(x.Authorities) != 1 || len(x.Gossip) != 1 || x.Node.CA != x.Authorities[0].Digest {
				return fmt.Errorf("%s has not finished the rotation: %s", n.ID, out)
			}
			issuers[x.Node.CA] = true
		}
		return nil
	})
	stop()
	<-ended
	if err != nil {
		t.Fatal(err)
	}
	if len(issuers) != 1 {
		t.Errorf("the nodes use %d CAs, want 1", len(issuers))
	}
	if failed := l.Failures(); len(failed) > 0 || l.OK.Load() < 100 {
		t.Errorf("%d requests, %d failed: %+v", l.OK.Load(), len(failed), failed)
	}
	if after := raftTerm(t, ctx, n1); after != before {
		t.Errorf("the leader was lost: term %d, then %d", before, after)
	}
	if out, err := user.ctl(ctx, "ps"); err == nil || !strings.Contains(out, "orchctl grant bob --role read") {
		t.Errorf("a bundle of the old CA: %v, %s", err, out)
	}
	user = grantAndLogIn(t, ctx, n1, "bob", "read")
	if out, err := user.ctl(ctx, "ps"); err != nil {
		t.Error(out)
	}
	late := testcluster.AddNode(c.Cluster, "n4", strings.TrimSuffix(n1.IP, ".1")+".4")
	if err := late.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if out, err := late.Join(ctx, c.Nodes[2]); err != nil {
		t.Error(out)
	}
}

func raftTerm(t *testing.T, ctx context.Context, n *testcluster.Node) uint64 {
	t.Helper()
	s, err := n.Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return s.Term
}

// A secret value reaches its container and nothing else: no node file, log, response, snapshot or
// command line.
func TestSecretsDoNotLeak(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 3, withSecret(actsSpec(2, 2), secretValue))
	n1 := c.Nodes[0]
	rows, err := n1.WaitHealthy(stepContext(t, ctx, 60*time.Second), 2)
	if err != nil {
		t.Fatal(err)
	}
	checkEnv(t, ctx, rows[0], "ACTS_X="+secretValue)
	file := filepath.Join(c.Dir, "kept.snap")
	if out, err := n1.Ctl(ctx, "snapshot", "save", file); err != nil {
		t.Fatal(out)
	}
	token, err := n1.Ctl(ctx, "token", "show", "-q")
	if err != nil {
		t.Fatal(err)
	}
	secrets := map[string][]byte{"the value": []byte(secretValue), "the token": []byte(strings.TrimSpace(token))}
	for _, name := range []string{"cluster.key", "gossip.keys"} {
		b, err := os.ReadFile(filepath.Join(n1.Dir, "data", name))
		if err != nil {
			t.Fatal(err)
		}
		secrets[name] = bytes.TrimSpace(b)
	}
	search := func(where string, b []byte) {
		for name, s := range secrets {
			if bytes.Contains(b, s) {
				t.Errorf("%s is in %s", name, where)
			}
		}
	}
	read := 0
	err = filepath.WalkDir(c.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || slices.Contains([]string{"cluster.key", "gossip.keys", "acts.yaml"}, d.Name()) {
			return err
		}
		info, err := d.Info()
		if err == nil && strings.Contains(path, "/data/") && !strings.Contains(path, "/volumes/") && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		b, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil // renamed in the meantime by an atomic write
		}
		if err == nil {
			read++
			search(path, b)
		}
		return err
	})
	if err != nil || read < 10 {
		t.Errorf("%d files: %v", read, err)
	}
	for _, args := range [][]string{
		{"status", "-o", "json"}, {"events", "-o", "json"}, {"ps", "-o", "json"}, {"trust", "-o", "json"},
		{"history", "acts", "-o", "json"},
		{"snapshot", "inspect", file, "-o", "json"}, {"apply", "--dry-run", "-f", filepath.Join(c.Dir, "acts.yaml"), "-o", "json"},
	} {
		out, err := n1.Ctl(ctx, args...)
		if err != nil {
			t.Errorf("%v: %s", args, out)
		}
		search("orchctl "+strings.Join(args, " "), []byte(out))
	}
	for _, n := range c.Nodes {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", n.Pid()))
		if err != nil {
			t.Error(err)
		}
		search("the arguments of "+n.ID, b)
	}
	// The same value is not a change and a different one is. Neither is printed.
	same, err := n1.Ctl(ctx, "apply", "--yes", "--wait", "0", "-f", filepath.Join(c.Dir, "acts.yaml"))
	if err != nil || !strings.Contains(same, "nothing changes") {
		t.Errorf("same value: %v, %s", err, same)
	}
	path, err := c.WriteSpec("other", withSecret(actsSpec(2, 2), secretValue+"-2"))
	if err != nil {
		t.Fatal(err)
	}
	if out, err := n1.Ctl(ctx, "apply", "--dry-run", "-f", path); err != nil || !strings.Contains(out, "secret_env.ACTS_X") || strings.Contains(out, secretValue) || strings.Contains(out, "sealed:") {
		t.Errorf("different value: %v, %s", err, out)
	}
}
