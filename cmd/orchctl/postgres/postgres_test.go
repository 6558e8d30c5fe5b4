package postgres

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/fsm/appspec"
)

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"2026-03-01T09:00:00Z":              "2026-03-01T09:00:00Z",
		"2026-03-01T09:00:00.1234567-02:00": "2026-03-01T11:00:00.123456Z",
		"2026-03-01 09:00:00.123+00":        "2026-03-01T09:00:00.123Z",
		"2026-03-01 09:00:00-08":            "2026-03-01T17:00:00Z",
		"2026-03-01 09:00:00+05:30":         "2026-03-01T03:30:00Z",
		"2026-03-01 09:00:00 +0530":         "2026-03-01T03:30:00Z",
		"2026-03-01 09:00 UTC":              "2026-03-01T09:00:00Z",
		"2026-03-01 09:00:00":               "2026-03-01T08:00:00Z",
		"2026-03-01":                        "2026-02-28T23:00:00Z",
		"10m":                               "2026-03-01T10:50:00Z",
		"0s":                                "",
		"latest":                            "",
		"2026-03-01 09:00:00 CET":           "",
	} {
		if got, err := parseTime(text, now); got != want || (err == nil) != (want != "") {
			t.Errorf("parseTime(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestCertificateServesBothServices(t *testing.T) {
	env, err := newCertificate()
	if err != nil {
		t.Fatal(err)
	}
	certificate, _ := base64.StdEncoding.DecodeString(env["TLS_CERT"])
	key, _ := base64.StdEncoding.DecodeString(env["TLS_KEY"])
	pair, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(pair.Leaf)
	for _, name := range []string{"etcd-2.etcd.orch", "db-3.db.orch", "db.orch", "db"} {
		for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			options := x509.VerifyOptions{DNSName: name, Roots: roots, KeyUsages: []x509.ExtKeyUsage{usage},
				CurrentTime: time.Now().AddDate(99, 0, 0)}
			if _, err := pair.Leaf.Verify(options); err != nil {
				t.Errorf("%s, usage %d: %v", name, usage, err)
			}
		}
	}
}

func TestUpdateCompletesAnEarlierSpec(t *testing.T) {
	old := builtInSpec(dbService, "db:1")
	old.ShmSize, old.Aliases, old.Volumes = "", []string{"mine"}, old.Volumes[:1]
	old.Resources.MemoryMiB, old.Volumes[0].Backup.Every = 640, appspec.Duration(time.Hour)
	want := builtInSpec(dbService, "db:1")
	want.Aliases, want.Resources.MemoryMiB = []string{"mine", dbAlias}, 640
	want.Volumes[0].Backup.Every, want.Volumes[1].Backup.Every = appspec.Duration(time.Hour),
		appspec.Duration(time.Hour)
	if got := updateDBSpec(old); !reflect.DeepEqual(got, want) {
		t.Errorf("spec = %+v, want %+v", got, want)
	}
}

func TestUpdateKeepsTheUsersHint(t *testing.T) {
	for _, c := range []struct{ onData, before, want string }{
		{"", "", dumpHint}, {"", scriptHint, dumpHint}, {"", archiveHint, archiveHint}, {"", "mine", "mine"}, {"mine", "", ""},
	} {
		spec := builtInSpec(dbService, "db:1")
		spec.Volumes[0].Backup.RestoreHint, spec.Volumes[1].Backup.RestoreHint = c.onData, c.before
		if got := updateDBSpec(spec).Volumes[1].Backup.RestoreHint; got != c.want {
			t.Errorf("%+v: hint = %q", c, got)
		}
	}
	if got := builtInSpec(dbService, "db:1").Volumes[1].Backup.RestoreHint; got != dumpHint {
		t.Errorf("the hint in db.yaml = %q, want %q", got, dumpHint)
	}
}

// TestActsSpecIsThatOfTheInstalledFile runs the line of scripts/install, and the edits that the released script made.
func TestActsSpecIsThatOfTheInstalledFile(t *testing.T) {
	shell := func(script string) []byte {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir = "../../.."
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	const install = "cat deploy/acts.yaml"
	released, err := specfile.Parse("released", shell(install+` | sed -e 's/^  ACTS_DATA: \/data$/&\n  ACTS_PHOTOS: database/' \
		-e 's/^  - name: acts$/&-uploads/' -e 's/^    scope: .*/    scope: node/' -e 's|/api/v1/_health$|/api/v1/_live|'
		printf 'ready: {path: /api/v1/_ready}\nsecret_env:\n  ACTS_DATABASE: postgres://x\n'`))
	if err != nil {
		t.Fatal(err)
	}
	builtIn, _ := files.ReadFile("acts.yaml")
	for name, file := range map[string][]byte{"installed": shell(install), "built-in": builtIn} {
		if got, err := actsSpec(file, "postgres://x"); err != nil || !reflect.DeepEqual(got, released[0]) {
			t.Errorf("from the %s file: %+v, %v\nwant %+v", name, got, err, released[0])
		}
	}
}

func TestChooseDump(t *testing.T) {
	of := func(volume, id, cluster string) dump {
		return dump{volume, api.BackupInfo{ID: id, Cluster: cluster, Current: cluster == "new"}}
	}
	current, lost, onlyApp := of(allDumps, "1a", "new"), of(allDumps, "1b", "a"), of(appDumps, "3c", "a")
	for _, c := range []struct {
		dumps      []dump
		from, want string
	}{
		{[]dump{current, lost, of(allDumps, "2b", "a"), onlyApp}, "", "1b"},
		{[]dump{current, onlyApp}, "", "3c"},
		{[]dump{current, lost}, "1a", "1a"},
		{[]dump{current}, "", "found no dump of an earlier cluster"},
		{[]dump{lost}, "ff", "found no dump ff"},
		{[]dump{lost, of(allDumps, "2b", "b")}, "", "several dumps could be meant"},
		{[]dump{lost, of(allDumps, "1c", "a")}, "1", "several dumps could be meant"},
	} {
		got, err := chooseDump(slices.Clone(c.dumps), c.from)
		if got.ID != c.want && (err == nil || !strings.HasPrefix(err.Error(), c.want)) {
			t.Errorf("chooseDump(%v, %q) = %s, %v; want %s", c.dumps, c.from, got.ID, err, c.want)
		}
	}
}

func TestLatestRefusesAnArchiveThatIsOlderThanTheDumps(t *testing.T) {
	dumped := time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)
	dumps := []dump{
		{allDumps, api.BackupInfo{ID: "new", Time: dumped.Add(time.Hour), Current: true}}, // of the new members
		{allDumps, api.BackupInfo{ID: "4f1c09ab77", Time: dumped}},
	}
	if err := checkArchiveIsNewest("2026-03-14T11:59:00.5Z", dumps); err != nil {
		t.Errorf("an archive that is a minute behind: %v, want no error", err)
	}
	err := checkArchiveIsNewest("2026-03-01T00:00:00Z", dumps)
	if want := "'--from 4f1c09ab' or '--at 2026-03-01T00:00:00Z'"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("an archive that is two weeks behind: %v, want an error with %s", err, want)
	}
}
