package apply_test

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// The secrets of a Compose file stay encrypted, even when restored to another cluster. Notes about
// the file go to stderr, so they do not disturb JSON output.
func TestApplyComposeFileWithSecrets(t *testing.T) {
	old := clitest.ServeFakeLeader(t)
	old.Key = pki.NewSealKey()
	if _, err := old.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "tls.key", "hunter2")
	clitest.WriteTestFile(t, "compose.yaml",
		"services:\n  web:\n    image: nginx\n    ports: ['80:80']\n    cpu_shares: 2\n    volumes: ['./tls.key:/etc/tls.key:ro']\n  db:\n    image: postgres:16\n    environment: {POSTGRES_PASSWORD: hunter2}\n")
	var out, stderr bytes.Buffer
	if err := clitest.Execute(t.Context(), []string{"apply", "-f", "compose.yaml", "-o", "json"}, &out, &stderr); err != nil {
		t.Fatal(err)
	}
	var plans []apply.Result
	if err := json.Unmarshal(out.Bytes(), &plans); err != nil || len(plans) != 2 || !plans[0].Applied {
		t.Errorf("%s: %v", out.String(), err)
	}
	for _, want := range []string{"web: on port 80 of every node", "db: private, reachable by name", "compose.yaml:5: services.web.cpu_shares: ignored"} {
		if !strings.Contains(stderr.String(), want) {
			t.Errorf("no %q in\n%s", want, stderr.String())
		}
	}
	if again := clitest.MustRun(t, "apply", "-f", "compose.yaml"); strings.Count(again, "nothing changes") != 2 {
		t.Errorf("the same file again:\n%s", again)
	}
	clitest.WriteTestFile(t, "back.yaml", clitest.MustRun(t, "get", "web", "db"))
	if again := clitest.MustRun(t, "apply", "-f", "back.yaml"); strings.Count(again, "nothing changes") != 2 {
		t.Errorf("applying the output of 'get' changes the services:\n%s", again)
	}
	clitest.WriteTestFile(t, "tls.key", "hunter3")
	if shown := clitest.MustRun(t, "apply", "-f", "compose.yaml", "--yes") + clitest.MustRun(t, "history", "web", "-o", "json"); !strings.Contains(shown, "files./etc/tls.key") || strings.Contains(shown, "hunter") {
		t.Errorf("the changed file should be listed without its content:\n%s", shown)
	}

	file := t.TempDir() + "/monday.snap"
	clitest.MustRun(t, "snapshot", "save", file)
	clitest.WriteTestFile(t, "old.key", string(pki.EncodeSealKey(old.Key)))
	target := clitest.ServeFakeLeader(t)
	target.Store, target.Key = fsm.NewStore(), pki.NewSealKey()
	if _, err := target.ProposeHere(t.Context(), fsm.InitCluster{ClusterID: "c2", Level: fsm.NewestLevel}); err != nil {
		t.Fatal(err)
	}
	if _, err := clitest.Run(t, "snapshot", "restore", file, "--yes"); err == nil || !strings.Contains(err.Error(), "web files /etc/tls.key") {
		t.Errorf("without the key: %v", err)
	}
	clitest.WriteTestFile(t, "old.key", string(pki.EncodeSealKey(old.Key)))
	clitest.MustRun(t, "snapshot", "restore", file, "--yes", "--cluster-key", "old.key")
	sv, _ := target.View().Service("web")
	if len(sv.Spec.Files) != 1 {
		t.Fatalf("restored spec = %+v, want one file", sv.Spec)
	}
	if text, err := pki.OpenEnv(target.Key, "web", "/etc/tls.key", sv.Spec.Files[0].Content); err != nil || text != "hunter3" {
		t.Errorf("restored file = %q, %v; want hunter3", text, err)
	}
}
