package snapshot_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestRestoreReencryptsPasswordHashes(t *testing.T) {
	const hash = "$2y$04$Q5wj4988FOaLkavfFF0xheWhc8l64jsJ0.nZYnF9AXYeRDcum.HSS"
	startCluster := func(id string) (*fsm.Store, []byte) {
		l := clitest.ServeFakeLeader(t)
		l.Key, l.Store = pki.NewSealKey(), fsm.NewStore()
		if _, err := l.ProposeHere(t.Context(), fsm.InitCluster{ClusterID: id, Level: fsm.NewestLevel}); err != nil {
			t.Fatal(err)
		}
		return l.Store, l.Key
	}
	_, oldKey := startCluster("c1")
	file := t.TempDir() + "/monday.snap"
	if err := errors.Join(os.WriteFile(file+".key", pki.EncodeSealKey(oldKey), 0o600),
		os.WriteFile("web.yaml", []byte("name: web\nimage: web:1\nbasic_auth: {bob: "+hash+"}\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	clitest.MustRun(t, "apply", "-f", "web.yaml")
	clitest.MustRun(t, "snapshot", "save", file)

	store, key := startCluster("c2")
	if _, err := clitest.Run(t, "snapshot", "restore", file, "--yes"); err == nil || !strings.Contains(err.Error(), "web basic_auth.bob") {
		t.Errorf("restore without the old key: error = %v, want one that names the user", err)
	}
	out := clitest.MustRun(t, "snapshot", "restore", file, "--yes", "--cluster-key", file+".key")
	s, _ := store.View().Service("web")
	if got, err := pki.OpenEnv(key, "web", "basic_auth=bob", s.Spec.BasicAuth["bob"]); got != hash || strings.Contains(out, hash) {
		t.Errorf("restored hash = %q, %v; want the original, and not in the output:\n%s", got, err, out)
	}
}
