package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/pki"
	"orch/fsm"
)

// Each error says what to do, and only a valid token reaches the leader.
func TestJoinRequestsAreChecked(t *testing.T) {
	r := newTestCluster(t)
	n := newStoppedMember(Config{NodeID: "n1", Version: "v1.0", APIAddr: "10.0.0.1:7480"}, r.store).Admitter
	n.identity.UpdateInMemory(func(at *Identity) { at.ClusterID = r.store.View().ClusterID })
	n.clock.observe(time.Now().UnixMilli(), true, time.Now())
	n.auth = r.addNode("n1")
	inherited, err := n.JoinToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	token, err := pki.ParseToken(inherited.Token)
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	request, err := pki.Request(key)
	if err != nil {
		t.Fatal(err)
	}
	digest := digestOf(t, key)
	good := func() api.AdmitRequest {
		return api.AdmitRequest{Node: fsm.Node{ID: "n2", Version: "v1.0"}, Secret: token.Secret[:], Request: request, Now: time.Now().UnixMilli(), Protocol: Protocol, Level: fsm.NewestLevel}
	}
	if _, err := n.checkJoinRequest(good(), digest); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		edit func(*api.AdmitRequest)
		key  string
		want string
	}{
		"a forged token":        {func(q *api.AdmitRequest) { q.Secret = bytes.Repeat([]byte{1}, 16) }, digest, "orchctl token show"},
		"no token":              {func(q *api.AdmitRequest) { q.Secret = nil }, digest, "orchctl token show"},
		"key mismatch":          {func(*api.AdmitRequest) {}, "0000", "does not match the key of the connection"},
		"no request":            {func(q *api.AdmitRequest) { q.Request = nil }, digest, "signing request"},
		"a clock behind":        {func(q *api.AdmitRequest) { q.Now -= 6 * 60_000 }, digest, "timedatectl"},
		"a clock ahead":         {func(q *api.AdmitRequest) { q.Now += 6 * 60_000 }, digest, "timedatectl"},
		"a protocol too new":    {func(q *api.AdmitRequest) { q.Protocol += 2; q.Node.Version = "v9" }, digest, "version v9"},
		"a release too old":     {func(q *api.AdmitRequest) { q.Level = 1 }, digest, "install the release that the other nodes run (v1.0 here)"},
		"an invalid name":       {func(q *api.AdmitRequest) { q.Node.ID = "N 2" }, digest, "--node-id"},
		"a name that is in use": {func(q *api.AdmitRequest) { q.Node.ID = "n1" }, digest, "another --node-id"},
	} {
		q := good()
		c.edit(&q)
		if _, err := n.checkJoinRequest(q, c.key); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
	n.clock = newClock(time.Now().Add(-3 * time.Hour)) // cluster time stands still while all machines sleep
	n.clock.observe(time.Now().Add(-3*time.Hour).UnixMilli(), true, time.Now())
	if _, err := n.checkJoinRequest(good(), digest); err != nil {
		t.Errorf("after a sleep of all machines: %v", err)
	}
	n.identity.UpdateInMemory(func(at *Identity) { *at = Identity{} })
	if _, err := n.checkJoinRequest(good(), digest); !errors.Is(err, api.ErrNotMember) {
		t.Errorf("node not in a cluster: %v", err)
	}
	if strings.Contains(fmt.Sprint(n.checkJoinRequest(good(), digest)), inherited.Token[10:40]) {
		t.Error("an error shows the token")
	}
}

// Failures are logged once a minute. Past the limit, even a valid token has to wait.
func TestFailedJoinsAreRateLimited(t *testing.T) {
	var out bytes.Buffer
	now := time.Unix(1e9, 0)
	r := NewRejections(slog.New(slog.NewTextHandler(&out, nil)), func() time.Time { return now })
	wrong := fmt.Errorf("%w: the token", fsm.ErrRefused)
	try := func(from string, how error) time.Duration {
		ended, wait, _ := r.beginJoin(from)
		if ended != nil {
			ended(how)
		}
		return wait
	}
	for i := range 10_000 {
		if wait := try("192.0.2.7:1234", wrong); (wait > 0) != (i >= maxFailedJoins) {
			t.Fatalf("attempt %d: %v", i, wait)
		}
	}
	now = now.Add(20 * time.Second)
	if wait := try("192.0.2.7:1", nil); wait != 40*time.Second {
		t.Errorf("a valid token from that address waits %s, want 40s", wait)
	}
	if wait := try("192.0.2.8:1234", nil); wait != 0 {
		t.Errorf("another address waits %s", wait)
	}
	if n := strings.Count(out.String(), "\n"); n != 1 {
		t.Errorf("%d lines:\n%s", n, out.String())
	}
	now = now.Add(40 * time.Second)
	if wait := try("192.0.2.7:1234", wrong); wait != 0 {
		t.Errorf("still waits %s after the announced time", wait)
	}
	if n := strings.Count(out.String(), "\n"); n != 2 || !strings.Contains(out.String(), "count=10001") {
		t.Errorf("%d lines:\n%s", n, out.String())
	}
	for range 10 * maxFailedJoins { // successes, and failures that the client did not cause
		for _, how := range []error{nil, api.ErrNoLeader, api.ErrUnknown, api.ErrUnreachable} {
			if wait := try("192.0.2.9:1", how); wait != 0 {
				t.Fatalf("%v costs %s", how, wait)
			}
		}
	}
	for i := range maxFailedJoins { // one IPv6 network counts as one address
		try(fmt.Sprintf("[2001:db8::%d]:1", i), wrong)
	}
	if try("[2001:db8::ffff]:1", wrong) == 0 || try("[2001:db8:0:1::1]:1", wrong) != 0 || try("[::ffff:192.0.2.8]:1", nil) != 0 {
		t.Error("addresses are grouped into the wrong networks")
	}
	for i := range 3 * maxAddresses { // memory is bounded, and no new address is locked out
		if wait := try(fmt.Sprintf("10.%d.%d.%d:1", i>>16, i>>8&255, i&255), wrong); wait != 0 {
			t.Fatalf("address %d waits %s", i, wait)
		}
	}
	if len(r.joins) > maxAddresses || len(r.order) != len(r.joins) {
		t.Errorf("%d addresses are remembered", len(r.joins))
	}
}

// Concurrent joins have their own limit, so that they cannot bypass the one on failures, and a rack
// that starts together does not count as guessing.
func TestConcurrentJoinsAreLimited(t *testing.T) {
	n := &Admitter{rejections: NewRejections(slog.New(slog.DiscardHandler), time.Now)}
	var under []func(error)
	for range maxConcurrentJoins {
		ended, err := n.MayTry("192.0.2.7:1")
		if err != nil {
			t.Fatal(err)
		}
		under = append(under, ended)
	}
	if _, err := n.MayTry("192.0.2.7:2"); !errors.Is(err, api.ErrTooMany) || !strings.Contains(err.Error(), "in progress: wait 1s") {
		t.Errorf("one more at once: %v", err)
	}
	for i, ended := range under {
		ended([]error{nil, context.Canceled, api.ErrNoLeader}[i%3])
	}
	again, err := n.MayTry("192.0.2.7:3")
	if err != nil {
		t.Fatalf("after those: %v", err)
	}
	again(nil)
	for range maxFailedJoins {
		ended, err := n.MayTry("192.0.2.7:4")
		if err != nil {
			t.Fatal(err)
		}
		ended(fsm.ErrRefused)
	}
	if _, err := n.MayTry("192.0.2.7:5"); !errors.Is(err, api.ErrTooMany) || !strings.Contains(err.Error(), "have failed within") {
		t.Errorf("after as many that failed: %v", err)
	}
}

// Equal values are sealed to equal bytes.
func TestSecretsAreSealedPerService(t *testing.T) {
	r := newTestCluster(t)
	n := &Keyring{auth: r.addNode("n1")}
	spec := fsm.Spec{Name: "acts", Image: "acts:1", SecretEnv: map[string]string{"DSN": "postgres://secret", "EMPTY": ""}}
	spec.Files = []fsm.File{{Target: "/run/secrets/dsn", Content: "postgres://secret", Secret: true}, {Target: "/etc/app.conf", Content: "plain"}}
	one, err := n.Seal(spec)
	if err != nil {
		t.Fatal(err)
	}
	two, err := n.Seal(spec)
	if err != nil || !reflect.DeepEqual(two, one) {
		t.Errorf("sealing the same spec twice gave different results: %v", err)
	}
	if strings.Contains(fmt.Sprint(one), "postgres") || spec.SecretEnv["DSN"] != "postgres://secret" {
		t.Errorf("sealed spec = %+v, want no plaintext and the input unchanged", one)
	}
	if again, err := n.Seal(one); err != nil || again.SecretEnv["DSN"] != one.SecretEnv["DSN"] {
		t.Errorf("sealing a sealed spec changed it: %v", err)
	}
	got, err := n.Unseal(one)
	if err != nil || !reflect.DeepEqual(got, spec) {
		t.Errorf("Unseal = %v, %v; want the original spec", got, err)
	}
	other := one
	other.Name = "users"
	if _, err := n.Seal(other); err == nil || !strings.Contains(err.Error(), "secret_env.") {
		t.Errorf("for another service: %v", err)
	}
	stranger := &Keyring{auth: newTestCluster(t).addNode("n1")}
	if _, err := stranger.Unseal(one); err == nil {
		t.Error("another cluster can unseal the spec")
	}
	if _, err := n.Unseal(spec); err == nil || strings.Contains(err.Error(), "postgres") {
		t.Errorf("a value that is not sealed: %v", err)
	}
}

// An invalid key file is named in the error and left unchanged.
func TestReadableOrInvalidKeyFilesAreRejected(t *testing.T) {
	for _, name := range append([]string{IdentityFile}, secretFiles...) {
		f := openDir(t, filepath.Join(t.TempDir(), "d"))
		path := filepath.Join(f.Path, name)
		if err := os.WriteFile(path, []byte("x"), 0o640); err != nil {
			t.Fatal(err)
		}
		if err := f.CheckPermissions(); !errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), "chmod") || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := f.CheckPermissions(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		tr := NewManager("n1", f, fsm.NewStore().View, slog.New(slog.DiscardHandler))
		if err := tr.Load(Identity{ClusterID: "c", NodeID: "n1"}); !errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), "orchctl remove n1") {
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
	if err := again.Load(Identity{ClusterID: v.ClusterID, NodeID: "n1"}); err != nil {
		t.Fatal(err)
	}
	if again.KeyDigest() != n.KeyDigest() || handshake(again, n) != nil {
		t.Error("the credentials differ after a restart")
	}
	for name, id := range map[string]Identity{"another node's": {ClusterID: v.ClusterID, NodeID: "n2"}, "another cluster's": {ClusterID: newClusterID(), NodeID: "n1"}} {
		if err := NewManager(id.NodeID, n.dir, r.store.View, n.log).Load(id); !errors.Is(err, ErrUnusable) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestNodeKeySurvivesAnInterruptedJoin(t *testing.T) {
	f := openDir(t, filepath.Join(t.TempDir(), "d"))
	defer f.Close()
	one, err := f.NodeKey()
	if err != nil {
		t.Fatal(err)
	}
	two, err := f.NodeKey()
	if err != nil || !one.Equal(two) {
		t.Errorf("another key: %v", err)
	}
	if info, err := os.Stat(filepath.Join(f.Path, keyFile)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("key file = %v, %v; want mode 0600", info, err)
	}
	if err := os.WriteFile(filepath.Join(f.Path, keyFile), []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := f.NodeKey(); !errors.Is(err, ErrUnusable) || strings.Contains(err.Error(), "garbage") {
		t.Errorf("invalid key file: error = %v, want ErrUnusable without the content", err)
	}
}

func TestWaitForAllNodesTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStoppedMember(Config{}, fsm.NewStore())
		began := time.Now()
		n.Proposer.waitForAllNodes(t.Context(), func(*fsm.State) bool { return false })
		if took := time.Since(began); took != propagationTimeout {
			t.Errorf("waited %s, want %s", took, propagationTimeout)
		}
	})
}
