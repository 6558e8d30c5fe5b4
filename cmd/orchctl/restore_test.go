package main

import (
	"os"
	"strings"
	"testing"

	"orch/agent/pki"
	"orch/fsm"
)

// TestRestoreGivesContestedRouteToOlderService: a cluster of the first release could have that. All of it is
// restored, and the older service has the route here too.
func TestRestoreGivesContestedRouteToOlderService(t *testing.T) {
	serveFakeLeader(t)
	for _, name := range []string{"shop", "acts"} {
		if err := os.WriteFile("f.yaml", []byte("name: "+name+"\nimage: x\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		mustRun(t, "apply", "-f", "f.yaml")
	}
	file := t.TempDir() + "/old.snap"
	mustRun(t, "snapshot", "save", file)

	here := serveFakeLeader(t)
	here.Store = fsm.NewStore()
	if _, err := here.ProposeHere(t.Context(), fsm.InitCluster{ClusterID: "c2", Level: fsm.NewestLevel}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"2 services restored", "0 services restored"} {
		if out := mustRun(t, "snapshot", "restore", file, "--yes"); !strings.Contains(out, want) {
			t.Errorf("%s", out)
		}
	}
	if owner := here.View().RouteOwners()[fsm.Route{Path: "/"}]; owner != "shop" {
		t.Errorf("/ belongs to %q", owner)
	}
	if err := os.WriteFile("f.yaml", []byte("name: acts\nimage: x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "apply", "-f", "f.yaml", "--yes") // as it is: no reason to refuse it
}

// TestRestoreReencryptsSecretsWithClusterKey: what one cluster has sealed another can not open. Without the key
// of the first nothing is done, and what would be missing is named; with it the second
// seals the values anew, and nothing shows them.
func TestRestoreReencryptsSecretsWithClusterKey(t *testing.T) {
	old := serveFakeLeader(t)
	old.key = pki.NewSealKey()
	const text = "postgres://user:hunter2@db"
	if err := os.WriteFile("acts.yaml", []byte("name: acts\nimage: acts:1\nsecret_env: {DSN: '"+text+"', B: x}\n---\nname: web\nimage: web:1\nroutes: [/web]\nport_base: 8100\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "apply", "-f", "acts.yaml")
	file := t.TempDir() + "/monday.snap"
	mustRun(t, "snapshot", "save", file)
	mustRun(t, "snapshot", "restore", file, "--yes") // into the cluster that it is of: needs no key
	for name, content := range map[string][]byte{"old.key": pki.EncodeSealKey(old.key), "other.key": pki.EncodeSealKey(pki.NewSealKey()), "no.key": []byte("hunter2")} {
		if err := os.WriteFile(file+"."+name, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	here := serveFakeLeader(t)
	here.key = pki.NewSealKey()
	here.Store = fsm.NewStore()
	if _, err := here.ProposeHere(t.Context(), fsm.InitCluster{ClusterID: "c2"}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args []string
		want string
	}{
		{nil, "acts secret_env.B, acts secret_env.DSN: sealed by cluster c1, so that cluster c2 can not open it"},
		{[]string{"--cluster-key", file + ".other.key"}, "is it the key of cluster c1?"},
		{[]string{"--cluster-key", file + ".no.key"}, "64 hex digits"},
		{[]string{"--cluster-key", file + ".none"}, "no such file"},
	} {
		_, err := runCLI(t, append([]string{"snapshot", "restore", file, "--yes"}, c.args...)...)
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v: %v", c.args, err)
		}
	}
	if err := os.Chmod(file+".old.key", 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := runCLI(t, "snapshot", "restore", file, "--yes", "--cluster-key", file+".old.key"); err == nil || !strings.Contains(err.Error(), "chmod 0600") {
		t.Errorf("a key that others can read: %v", err)
	}
	if n := len(here.View().Services); n != 0 {
		t.Fatalf("%d services were restored all the same", n)
	}
	if err := os.Chmod(file+".old.key", 0o600); err != nil {
		t.Fatal(err)
	}
	out := mustRun(t, "snapshot", "restore", file, "--yes", "--cluster-key", file+".old.key")
	if !strings.Contains(out, "2 services restored") || strings.Contains(out, "hunter2") {
		t.Errorf("%s", out)
	}
	s, _ := here.View().Service("acts")
	if sealed := s.Spec.SecretEnv["DSN"]; !pki.SealedEnv(sealed) {
		t.Error("it stands open in the table")
	} else if got, err := pki.OpenEnv(here.key, "acts", "DSN", sealed); err != nil || got != text {
		t.Errorf("%q, %v", got, err)
	}
	if out := mustRun(t, "snapshot", "restore", file, "--yes", "--cluster-key", file+".old.key"); !strings.Contains(out, "0 services restored") {
		t.Errorf("twice is not once:\n%s", out)
	}
	s.Spec.SecretEnv = map[string]string{"DSN": "another", "B": "x"}
	if s.Spec, _ = here.Seal(s.Spec); s.Spec.SecretEnv["DSN"] == "" {
		t.Fatal("not sealed")
	}
	if _, err := here.ProposeHere(t.Context(), fsm.PutService{Spec: s.Spec}); err != nil {
		t.Fatal(err)
	}
	if out := mustRun(t, "snapshot", "restore", file, "--yes", "--cluster-key", file+".old.key"); !strings.Contains(out, "acts      change") || !strings.Contains(out, "1 services restored") {
		t.Errorf("another value here:\n%s", out)
	}
}
