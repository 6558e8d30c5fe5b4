package snapshot_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

const passwordHash = "$2y$04$Q5wj4988FOaLkavfFF0xheWhc8l64jsJ0.nZYnF9AXYeRDcum.HSS"

func applyWeb(t *testing.T, keys string) {
	t.Helper()
	clitest.WriteTestFile(t, "web.yaml", "{name: web, "+keys+"}")
	clitest.MustRun(t, "apply", "-f", "web.yaml", "--yes")
}

func TestSnapshotRestoreKeepsProtections(t *testing.T) {
	for key, value := range map[string]string{
		"allow": "[192.0.2.0/24]", "deny": "{addresses: [192.0.2.7]}", "private": "true",
		"basic_auth": "{bob: '" + passwordHash + "'}",
	} {
		t.Run(key, func(t *testing.T) {
			l := serveEmptyCluster(t)
			l.Key = pki.NewSealKey()
			applyWeb(t, "image: 'web:1'")
			clitest.MustRun(t, "snapshot", "save", "old.snap")
			applyWeb(t, "image: 'web:2', "+key+": "+value)
			want := clitest.NewestOf(l, "web").Spec
			want.Image = "web:1"

			note := "Service web keeps its current " + key
			clitest.WantOutput(t, "snapshot restore --yes old.snap", note, "1 service restored")
			if got := clitest.NewestOf(l, "web").Spec; !appspec.SameSpec(got, want) {
				t.Errorf("spec = %+v, want %+v", got, want)
			}
			clitest.WantOutput(t, "snapshot restore --yes old.snap", note, "0 services restored")
			clitest.WantOutput(t, "snapshot restore --yes -o json old.snap", `"kept_protections": [ "`+key+`" ]`)
		})
	}
}

func TestSnapshotRestoreKeepsThePasswordOfPreviews(t *testing.T) {
	l := serveEmptyCluster(t)
	l.Key = pki.NewSealKey()
	clitest.WriteTestFile(t, "password", "sesame")
	clitest.MustRun(t, "project", "create", "shop")
	clitest.MustRun(t, "project", "set", "shop", "--preview-domain", "pr.example.com", "--preview-auth", "none")
	clitest.MustRun(t, "snapshot", "save", "old.snap")
	clitest.MustRun(t, "project", "set", "shop", "--preview-auth", "bob,192.0.2.0/24", "--password-file", "password",
		"--preview-data")
	want, _ := l.View().Project("shop")

	clitest.MustRun(t, "snapshot", "restore", "--yes", "old.snap")
	got, _ := l.View().Project("shop")
	want.Settings.Previews.Data = false
	if len(got.Settings.Previews.BasicAuth) == 0 || !got.Settings.Equal(want.Settings) {
		t.Errorf("settings = %+v, want %+v", got.Settings, want.Settings)
	}
}

func TestSnapshotRestoreDoesNotShareAServiceAgain(t *testing.T) {
	l := serveEmptyCluster(t)
	for _, project := range []string{"blog", "shop"} {
		clitest.MustRun(t, "project", "create", project)
	}
	applyWeb(t, "image: 'web:1', shared_with: [blog, shop]")
	clitest.MustRun(t, "snapshot", "save", "old.snap")
	applyWeb(t, "image: 'web:2', shared_with: [shop]")

	clitest.WantOutput(t, "snapshot restore --yes old.snap", "Service web keeps its current shared_with")
	if got := clitest.NewestOf(l, "web").Spec; got.Image != "web:1" || !slices.Equal(got.SharedWith, []string{"shop"}) {
		t.Errorf("web has %s, shared with %q; want web:1, shared with shop", got.Image, got.SharedWith)
	}
}

func TestSnapshotRestoreReturnsRemovedProtection(t *testing.T) {
	l := serveEmptyCluster(t)
	applyWeb(t, "image: 'web:1', allow: [192.0.2.0/24]")
	clitest.MustRun(t, "snapshot", "save", "old.snap")
	applyWeb(t, "image: 'web:1'")

	out := clitest.MustRun(t, "snapshot", "restore", "--yes", "old.snap")
	allow := clitest.NewestOf(l, "web").Spec.Allow
	if !slices.Equal(allow, []string{"192.0.2.0/24"}) || strings.Contains(out, "keeps") {
		t.Errorf("allow = %q, want that of the snapshot, without a note:\n%s", allow, out)
	}
}

// The spec then has both decrypted secrets and a hash that this cluster has encrypted.
func TestSnapshotOfAnotherClusterKeepsPassword(t *testing.T) {
	old, file := serveEmptyCluster(t), t.TempDir()+"/old.snap"
	old.Key = pki.NewSealKey()
	applyWeb(t, "image: 'web:1', secret_env: {TOKEN: a}")
	clitest.MustRun(t, "snapshot", "save", file)
	if err := os.WriteFile(file+".key", pki.EncodeSealKey(old.Key), 0o600); err != nil {
		t.Fatal(err)
	}

	l := clitest.ServeFakeLeader(t)
	l.Key, l.Store = pki.NewSealKey(), fsm.NewStore()
	clitest.Propose(t, l, fsm.InitCluster{ClusterID: "c2", Level: fsm.SafeDefaultsLevel - 1})
	applyWeb(t, "image: 'web:2', basic_auth: {bob: '"+passwordHash+"'}")
	clitest.WantOutput(t, "snapshot restore --yes "+file+" --cluster-key "+file+".key", "1 service restored")

	sealed := clitest.NewestOf(l, "web").Spec.BasicAuth["bob"]
	if got, err := pki.OpenEnv(l.Key, "web", "basic_auth=bob", sealed); got != passwordHash {
		t.Errorf("hash = %q, %v; want the current one", got, err)
	}
}

func TestSnapshotRestoreKeepsWhatIsKnownOfUnsavedMounts(t *testing.T) {
	for name, marks := range map[string]appspec.SpecMarks{
		"nothing":   {Compose: true},
		"one mount": {Compose: true, SafeDefaults: true, UnsavedMounts: ".:/app\n"},
	} {
		t.Run(name, func(t *testing.T) {
			l := serveEmptyCluster(t)
			put := func(image string, marks appspec.SpecMarks) {
				spec := appspec.Spec{Name: "shop", Image: image}.WithDefaults()
				if _, err := l.ProposeHere(t.Context(), fsm.PutService{Spec: spec, Marks: marks}); err != nil {
					t.Fatal(err)
				}
			}
			put("shop:1", appspec.SpecMarks{Compose: true})
			clitest.MustRun(t, "snapshot", "save", "old.snap")
			put("shop:2", marks)

			clitest.MustRun(t, "snapshot", "restore", "--yes", "old.snap")
			if got := clitest.NewestOf(l, "shop"); got.Spec.Image != "shop:1" || got.Marks != marks {
				t.Errorf("shop has %s with %+v, want shop:1 with %+v", got.Spec.Image, got.Marks, marks)
			}
		})
	}
}

// A source mount that is left out changes no spec.
func TestSnapshotRestoreKeepsUnsavedMountsOfContainersThatStay(t *testing.T) {
	l := serveEmptyCluster(t)
	spec := appspec.Spec{Name: "shop", Image: "shop:1"}.WithDefaults()
	marks := appspec.SpecMarks{Compose: true, SafeDefaults: true}
	clitest.Propose(t, l, fsm.PutService{Spec: spec, Marks: marks})
	clitest.MustRun(t, "snapshot", "save", "old.snap")

	marks.UnsavedMounts = ".:/app\n"
	clitest.Propose(t, l, fsm.PutService{Spec: spec, Marks: marks})
	clitest.Propose(t, l, fsm.ManualScale{Service: "shop", Count: 2})

	clitest.WantOutput(t, "snapshot restore --yes old.snap", "1 service restored")
	if got := clitest.NewestOf(l, "shop").Marks; got != marks {
		t.Errorf("marks = %+v, want %+v", got, marks)
	}
}
