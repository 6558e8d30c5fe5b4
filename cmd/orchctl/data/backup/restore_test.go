package backup_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestClusterRestoreFailsUnlessEverythingIsBack(t *testing.T) {
	const stopped, lost = `"stopped":["db","web"]`, `"lost":["project shop"]`
	const noExport = `"exported":"0001-01-01T00:00:00Z"`
	for name, c := range map[string]struct{ report, flags, wantErr string }{
		"no export":                 {report: noExport, wantErr: "cannot return: the services, because there is no export"},
		"a rehearsal of volumes":    {report: noExport, flags: "--rehearse"},
		"everything is back":        {report: `"started":["web"]`, flags: "--wait 0"},
		"a rehearsal starts none":   {report: stopped, flags: "--rehearse"},
		"a dry run":                 {report: stopped, flags: "--dry-run"},
		"stopped":                   {report: stopped, wantErr: "(still stopped: db, web): follow the steps"},
		"stopped, without a wait":   {report: stopped, flags: "--wait 0", wantErr: "still stopped: db, web"},
		"stopped, in JSON":          {report: stopped, flags: "-o json", wantErr: "db, web): follow the steps in the"},
		"stopped after a repeat":    {report: stopped + `,"unchanged":true`, wantErr: "still stopped: db, web"},
		"lost":                      {report: lost, wantErr: "(cannot return: project shop)"},
		"lost, even in a rehearsal": {report: lost, flags: "--rehearse", wantErr: "(cannot return: project shop)"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			t.Setenv("ORCH_ADDR", "run/orchd.sock")
			clitest.ServeFixedResponses(t, "run/orchd.sock", map[string]string{
				"/v1/backup/restore": `{"report":{"cluster":"c1","exported":"2026-01-01T00:00:00Z",` +
					`"next":[{"what":"Point DNS."}],` + c.report + "}}\n",
			})
			clitest.WriteTestFile(t, "password", "secret")

			line := strings.TrimSpace("backup restore /r --password-file password --yes " + c.flags)
			out, _, err := clitest.RunWithStreams(t, line)
			if (err == nil) != (c.wantErr == "") || !strings.Contains(fmt.Sprint(err), c.wantErr) {
				t.Fatalf("error = %v, want %q", err, c.wantErr)
			}
			if err != nil {
				clitest.WantText(t, out, "Point DNS.")
			}
		})
	}
}

func TestClusterRestoreKeepsProgressOutOfItsJSON(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("ORCH_ADDR", "run/orchd.sock")
	clitest.ServeFixedResponses(t, "run/orchd.sock", map[string]string{
		"/v1/backup/restore": `{"progress":"reading"}` + "\n" + `{"report":{"cluster":"c1"}}` + "\n",
	})
	clitest.WriteTestFile(t, "password", "secret")

	open := func(name string) *os.File {
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}

	args := strings.Fields("backup restore /r --password-file password --dry-run -o json")
	for _, tt := range []struct {
		stdout, stderr string
		wantProgress   bool
	}{{"out", "err", true}, {"both", "both", false}} {
		if err := clitest.Execute(t.Context(), args, open(tt.stdout), open(tt.stderr)); err != nil {
			t.Fatal(err)
		}

		got, err := os.ReadFile(tt.stderr)
		if err != nil || strings.Contains(string(got), "reading\n") != tt.wantProgress {
			t.Errorf("%s = %q, %v; want progress: %t", tt.stderr, got, err, tt.wantProgress)
		}
	}
}
