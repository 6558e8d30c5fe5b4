package export

import (
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/agent/storage/restic"
	"orch/fsm"
	"orch/fsm/appspec"
)

var update = flag.Bool("update", false, "write the fixture of an export, if it is missing")

// stateWithSecrets has one of each kind of sealed value.
func stateWithSecrets(t *testing.T) *state {
	seal := func(purpose string) string {
		sealed, err := pki.SealText(oldKey, purpose, "plain "+purpose)
		if err != nil {
			t.Fatal(err)
		}
		return sealed
	}
	sealSpec := func(spec appspec.Spec) appspec.Spec {
		spec, err := spec.MapSecrets(func(_, name, value string) (string, error) { return pki.SealEnv(oldKey, spec.Name, name, value) })
		if err != nil {
			t.Fatal(err)
		}
		return spec
	}
	web := service("shop", "shop-web")
	web.Private, web.Hosts, web.SecretEnv = false, []string{"shop.example"}, map[string]string{"TOKEN": "plain token"}
	auth := sealSpec(appspec.Spec{Name: appspec.PreviewsPrefix + "shop", BasicAuth: map[string]string{"team": "plain hash"}}).BasicAuth
	s := newState(t, oldCluster, "n1")
	s.do(
		fsm.PutProject{Name: "shop", Isolated: true, Settings: fsm.ProjectSettings{Previews: fsm.PreviewSettings{Domain: "previews.example", BasicAuth: auth}}},
		fsm.PutService{Spec: sealSpec(web), Shadowed: true, Digest: "sha256:01"},
		fsm.PutRegistry{Host: "registry.example", User: "ci", Secret: seal("registry registry.example")},
		fsm.PutCertificate{Names: []string{"shop.example"}, Pair: fsm.KeyPair{Chain: []byte{1}, Key: seal("certificate shop.example"), From: 1, Until: 1 << 50}},
		fsm.SetACME{ACME: fsm.ACME{Directory: "https://acme.example", Key: seal("acme https://acme.example")}},
		fsm.SetDNSLogin{Login: fsm.DNSLogin{Provider: "cloudflare", URL: "https://dns.example", Token: seal("dns https://dns.example")}},
		fsm.AddNotifyTarget{Name: "ops", Format: fsm.NotifyJSON, URL: seal("notify url ops"), SigningSecret: seal("notify secret ops")},
		fsm.SetBackupRepository{Repository: fsm.BackupRepository{ID: "r1", Location: "/mnt/b", Password: seal("backup password"), Export: true}},
	)
	private := []byte("opens the cluster")
	s.Trust = fsm.Trust{Authorities: []fsm.Authority{{Key: private}}, Gossip: []fsm.GossipKey{{Key: private}}, Token: fsm.JoinToken{Secret: private},
		Users: []fsm.User{{Name: "ci", Role: fsm.RoleDeploy, Until: 1 << 50, Projects: "previews:shop shop"}, {Name: "expired", Role: fsm.RoleAdmin, Until: 1}}}
	return s
}

func encode(t *testing.T, v any) string {
	t.Helper()
	text, err := json.MarshalIndent(v, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestExportHasNothingThatTheClusterKeyHasSealed(t *testing.T) {
	s := stateWithSecrets(t)
	e, err := exportOf(s.State).resealed(oldKey, newKey)
	if err != nil {
		t.Fatal(err)
	}
	text := encode(t, e)
	sealed := regexp.MustCompile(`sealed:\w+`).FindAllString(encode(t, s.State), -1)
	for _, secret := range append(sealed, base64.StdEncoding.EncodeToString(oldKey), base64.StdEncoding.EncodeToString(s.Trust.Token.Secret), "plain ") {
		if strings.Contains(text, secret) {
			t.Errorf("the export has %s", secret)
		}
	}
	if got := strings.Count(text, "sealed:"); got != 8 {
		t.Errorf("the export has %d secrets, want 8", got)
	}
	if _, err := e.resealed(oldKey, newKey); err == nil {
		t.Error("the cluster's key opens the export")
	}
}

// The fixture is an export as level 18 stores it.
func TestStoredExportIsRestored(t *testing.T) {
	const path = "testdata/export-level-18.json"
	if _, err := os.Stat(path); err != nil && *update {
		old := stateWithSecrets(t)
		old.deploy(service("blog", "web", volume("store")))
		e, _ := exportOf(old.State).resealed(oldKey, newKey)
		e.Key = newKey
		if err := os.WriteFile(path, []byte(encode(t, e)+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	var e export
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &e)
	}
	if err == nil {
		e, err = e.resealed(e.Key, oldKey)
	}
	s := newState(t, "ffff0000", "x")
	p := &restorePlan{source: source{export: e, exported: noon, backups: []restic.Snapshot{backup("store", 1)}}, before: s.State}
	if err != nil || p.make() != nil {
		t.Fatal(err)
	}
	s.do(p.commands()...)
	sv, _ := s.Service("shop-web")
	token, err := pki.OpenEnv(oldKey, sv.Name, "TOKEN", sv.Spec.SecretEnv["TOKEN"])
	if token != "plain token" || sv.Newest().Digest != "sha256:01" || len(p.report.Settings) != 6 || s.summary() != "shop-web web blog/store="+backup("store", 1).ID {
		t.Errorf("restored %s with the token %q (%v) and %v, want everything", s.summary(), token, err, p.report.Settings)
	}
}

func TestOnlyChangesOfTheContentNeedAnExport(t *testing.T) {
	s := stateWithSecrets(t)
	s.deploy(service("a", "db", volume("data")))
	stored := fsm.ExportRecord{ID: "e", Digest: exportOf(s.State).digest(), At: noon.UnixMilli()}
	due := func(after time.Duration) bool {
		return exportDue(stored, exportOf(s.State).digest(), noon.Add(after).UnixMilli())
	}
	s.do(fsm.Place{Service: "shop-web", Number: 1, Node: "n1", Port: 8000}, fsm.HaveImage{Node: "n1", Key: "sha256:01", Has: true},
		fsm.PutPreview{Parent: "shop", Name: "pr-1", Expires: noon.Add(time.Hour).UnixMilli()})
	if due(time.Hour) || !due(refreshInterval) {
		t.Error("want an unchanged export to be due only after a day")
	}
	if s.do(fsm.StopService{Service: "db", Stopped: true}); !due(0) {
		t.Error("want an export after a change")
	}
	if stored.Failure = (fsm.BackupFailure{At: noon.UnixMilli(), Count: 2}); due(exportInterval) || !due(2*exportInterval) {
		t.Error("want a growing delay after failures")
	}
	if stored.Requested = 1; !due(0) {
		t.Error("want a requested export at once")
	}
}

func TestExportsAreKeptFor30Days(t *testing.T) {
	stream := func(id, file, cluster string, days int, tags ...string) restic.Stream {
		return restic.Stream{ID: fmt.Sprintf("%-8s", id), At: noon.AddDate(0, 0, -days), Tags: append(tags, "file="+file, "cluster="+cluster)}
	}
	streams := []restic.Stream{
		stream("oldest", exportFile, "c", 90, "attachment=old     ", "attachment=shared  "),
		stream("valid", exportFile, "c", 60, "attachment=shared  "), // 30 days ago, this was the newest
		stream("newest", exportFile, "c", 29), stream("foreign", exportFile, "d", 99),
		stream("old", attachmentFile, "c", 90), stream("shared", attachmentFile, "c", 90), stream("fresh", attachmentFile, "c", 0),
		stream("theirs", attachmentFile, "d", 99),
	}
	if got := expiredSnapshots(streams, "c", noon); !slices.Equal(got, []string{"oldest  ", "old     "}) {
		t.Errorf("expired = %q, want the oldest export and what only it needs", got)
	}
	if got := expiredSnapshots(streams[2:3], "c", noon.AddDate(1, 0, 0)); len(got) > 0 {
		t.Errorf("expired = %q, want the last export kept for ever", got)
	}
}

func TestLosses(t *testing.T) {
	s := stateWithSecrets(t)
	plain := volume("plain")
	plain.Backup = nil
	s.deploy(service("a", "db", volume("data"), volume("new"), plain, appspec.Volume{Name: "cache", Target: "/c", Scope: appspec.ScopeNode}))
	s.Backups = []fsm.BackupRecord{{Key: "data", History: fsm.BackupHistory{Newest: fsm.StoredBackup{ID: "b", At: noon.UnixMilli()}}}}
	losses := func() []api.Loss { return lossesOf(s.State, noon.Add(5*time.Minute).UnixMilli()) }
	wantText(t, "losses", losses(), "the first export is not stored", "What:volume data Lost:the writes of the last 5m", "volume new Lost:all data: its first backup",
		"volume plain Lost:all data: it has no key", "volume cache Lost:all data")
	s.do(fsm.ReportExport{Repository: "r1", Index: s.Applied, ID: "e", At: noon.UnixMilli(), Digest: exportOf(s.State).digest()})
	if got := losses(); !strings.HasPrefix(got[0].What, "volume") {
		t.Errorf("losses = %+v, want no spec among them", got)
	}
	s.deploy(service("a", "web"))
	wantText(t, "losses after a change", losses(), "the changes of the last 5m")
}

func TestRestoreKeepsTheShareAndPriorityOfAProject(t *testing.T) {
	old, settings := newState(t, oldCluster, "n1"), fsm.ProjectSettings{MaxShare: 50, LowPriority: true}
	old.do(fsm.PutProject{Name: "shop", Isolated: true, Settings: settings})
	var e export
	if err := json.Unmarshal([]byte(encode(t, exportOf(old.State))), &e); err != nil {
		t.Fatal(err)
	}
	s := newState(t, "ffff0000", "x")
	p := &restorePlan{source: source{export: e, exported: noon}, before: s.State}
	if err := p.make(); err != nil {
		t.Fatal(err)
	}
	s.do(p.commands()...)
	if got, _ := s.Project("shop"); !got.Settings.Equal(settings) {
		t.Errorf("settings = %+v, want %+v", got.Settings, settings)
	}
}
