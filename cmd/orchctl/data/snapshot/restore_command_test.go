package snapshot_test

import (
	"os"
	"strings"
	"testing"

	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// The first release allowed two services with the same route. Both are restored, and the older one
// keeps the route.
func TestRestoreGivesContestedRouteToOlderService(t *testing.T) {
	clitest.ServeFakeLeader(t)
	for _, name := range []string{"shop", "acts"} {
		if err := os.WriteFile("f.yaml", []byte("name: "+name+"\nimage: x\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		clitest.MustRun(t, "apply", "-f", "f.yaml")
	}
	file := t.TempDir() + "/old.snap"
	clitest.MustRun(t, "snapshot", "save", file)

	target := clitest.ServeFakeLeader(t)
	target.Store = fsm.NewStore()
	if _, err := target.ProposeHere(t.Context(), fsm.InitCluster{ClusterID: "c2", Level: fsm.NewestLevel}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"2 services restored", "0 services restored"} {
		if out := clitest.MustRun(t, "snapshot", "restore", file, "--yes"); !strings.Contains(out, want) {
			t.Errorf("restore printed %q, want %q", out, want)
		}
	}
	if owner := target.View().RouteOwners()[appspec.Route{Path: "/"}]; owner != "shop" {
		t.Errorf("/ belongs to %q", owner)
	}
	if err := os.WriteFile("f.yaml", []byte("name: acts\nimage: x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.MustRun(t, "apply", "-f", "f.yaml", "--yes") // an unchanged spec is still accepted
}

// A cluster cannot decrypt another cluster's secrets. Without the original key, nothing is restored
// and the affected values are listed. With it, the values are encrypted again and never printed.
func TestRestoreReencryptsSecretsWithClusterKey(t *testing.T) {
	old := clitest.ServeFakeLeader(t)
	old.Key = pki.NewSealKey()
	const text = "postgres://user:hunter2@db"
	if err := os.WriteFile("acts.yaml", []byte("name: acts\nimage: acts:1\nsecret_env: {DSN: '"+text+"', B: x}\n---\nname: web\nimage: web:1\nroutes: [/web]\nport_base: 8100\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.MustRun(t, "apply", "-f", "acts.yaml")
	file := t.TempDir() + "/monday.snap"
	clitest.MustRun(t, "snapshot", "save", file)
	clitest.MustRun(t, "snapshot", "restore", file, "--yes") // the original cluster needs no key
	for name, content := range map[string][]byte{"old.key": pki.EncodeSealKey(old.Key), "other.key": pki.EncodeSealKey(pki.NewSealKey()), "no.key": []byte("hunter2")} {
		if err := os.WriteFile(file+"."+name, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	target := clitest.ServeFakeLeader(t)
	target.Key = pki.NewSealKey()
	target.Store = fsm.NewStore()
	if _, err := target.ProposeHere(t.Context(), fsm.InitCluster{ClusterID: "c2"}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args []string
		want string
	}{
		{nil, "acts secret_env.B, acts secret_env.DSN: encrypted by cluster c1, so cluster c2 cannot decrypt it"},
		{[]string{"--cluster-key", file + ".other.key"}, "is it the key of cluster c1?"},
		{[]string{"--cluster-key", file + ".no.key"}, "64 hex digits"},
		{[]string{"--cluster-key", file + ".none"}, "no such file"},
	} {
		_, err := clitest.Run(t, append([]string{"snapshot", "restore", file, "--yes"}, c.args...)...)
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v: %v", c.args, err)
		}
	}
	if err := os.Chmod(file+".old.key", 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := clitest.Run(t, "snapshot", "restore", file, "--yes", "--cluster-key", file+".old.key"); err == nil || !strings.Contains(err.Error(), "chmod 0600") {
		t.Errorf("a key that others can read: %v", err)
	}
	if n := len(target.View().Services); n != 0 {
		t.Fatalf("%d services were restored despite the errors", n)
	}
	if err := os.Chmod(file+".old.key", 0o600); err != nil {
		t.Fatal(err)
	}
	out := clitest.MustRun(t, "snapshot", "restore", file, "--yes", "--cluster-key", file+".old.key")
	if !strings.Contains(out, "2 services restored") || strings.Contains(out, "hunter2") {
		t.Errorf("restore printed %q, want 2 services and no secret", out)
	}
	s, _ := target.View().Service("acts")
	if sealed := s.Spec.SecretEnv["DSN"]; !pki.SealedEnv(sealed) {
		t.Error("the secret is stored unencrypted")
	} else if got, err := pki.OpenEnv(target.Key, "acts", "DSN", sealed); err != nil || got != text {
		t.Errorf("decrypted secret = %q, %v; want the original value", got, err)
	}
	if out := clitest.MustRun(t, "snapshot", "restore", file, "--yes", "--cluster-key", file+".old.key"); !strings.Contains(out, "0 services restored") {
		t.Errorf("a second restore changed something:\n%s", out)
	}
	s.Spec.SecretEnv = map[string]string{"DSN": "another", "B": "x"}
	if s.Spec, _ = target.Seal(s.Spec); s.Spec.SecretEnv["DSN"] == "" {
		t.Fatal("the secret was not encrypted")
	}
	if _, err := target.ProposeHere(t.Context(), fsm.PutService{Spec: s.Spec}); err != nil {
		t.Fatal(err)
	}
	if out := clitest.MustRun(t, "snapshot", "restore", file, "--yes", "--cluster-key", file+".old.key"); !strings.Contains(out, "acts      change") || !strings.Contains(out, "1 service restored") {
		t.Errorf("a changed secret was not restored:\n%s", out)
	}
}
