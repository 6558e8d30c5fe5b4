package backup_test

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"orch/cmd/orchctl/root/clitest"
)

// serveStatus serves the status of working backups. Its fields are overridden by those in changes.
func serveStatus(t *testing.T, changes string) {
	t.Chdir(t.TempDir())
	t.Setenv("ORCH_ADDR", "run/orchd.sock")
	clitest.ServeFixedResponses(t, "run/orchd.sock", map[string]string{
		"/v1/volumes": `[{"name":"db","recorded":true,"users":["db"],"project":"shop"},
			{"name":"copy","recorded":true,"users":["copy"],"project":"shop-pr-1"}]`,
		"/v1/backup": `{"repository":"/r","nodes":[{"node":"n1"}],"export":{"id":"e"},"projects":[{"project":"shop"}],
			"volumes":[{"name":"db","newest":"4f1c09ab"}]` + changes + `}`,
	})
}

func TestStatusBeginsWithItsVerdict(t *testing.T) {
	for changes, want := range map[string]string{
		``:                            "Backups are up to date for 1 volume",
		`,"repository":""`:            "No backups",
		`,"read_only":true`:           "No new backups",
		`,"password_pending":true`:    "Backups are at risk: their password",
		`,"nodes":[{"local":true}]`:   "Backups are at risk: the repository is on node n1",
		`,"nodes":[{"error":"gone"}]`: "Backups are failing: node n1",
		`,"volumes":[]`:               "Backups are incomplete: the key 'backup' is not set for volume db.",
		`,"volumes":[{"newest":""}]`:  "Backups are incomplete: none is stored yet of volume db",
		`,"export":null`:              "Backups are incomplete: no export",
	} {
		t.Run(want, func(t *testing.T) {
			serveStatus(t, changes)
			if out, _, err := clitest.RunWithStreams(t, "backup status"); !strings.HasPrefix(out, want) {
				t.Errorf("error = %v, output:\n%s", err, out)
			}
		})
	}
}

func TestStatusFailsWithoutBackups(t *testing.T) {
	const onlyOther = `,"volumes":[{"name":"other","newest":"4f1c09ab"}]`
	const noVolumeInUse = `,"volumes":[],"projects":[{"project":"blog"}]`
	for name, c := range map[string]struct{ changes, wantErr string }{
		"up to date":                   {},
		"one volume without the key":   {changes: onlyOther},
		"only stateless services":      {changes: noVolumeInUse},
		"volumes without an export":    {changes: `,"export":null`},
		"a repository on a node":       {changes: `,"nodes":[{"local":true}]`},
		"no repository":                {`,"repository":""`, "run 'orchctl backup init REPOSITORY'"},
		"an unfinished restore":        {`,"read_only":true`, "nothing is stored"},
		"no first backup":              {`,"volumes":[{"newest":""}]`, "no backup of volume db is stored yet"},
		"no first export":              {`,"export":{"id":""}`, "no export of the specs"},
		"no volume with the key":       {`,"volumes":[]`, "set the key 'backup' for volume db"},
		"neither volume nor an export": {noVolumeInUse + `,"export":null`, "nothing is backed up"},
	} {
		t.Run(name, func(t *testing.T) {
			serveStatus(t, c.changes)
			for _, line := range []string{"backup status", "backup status -o json"} {
				out, _, err := clitest.RunWithStreams(t, line)
				if (err == nil) != (c.wantErr == "") || !strings.Contains(fmt.Sprint(err), c.wantErr) || out == "" {
					t.Errorf("%s: error = %v, want %q, after the output:\n%s", line, err, c.wantErr, out)
				}
			}
		})
	}
}

func TestRepositoryOnANodePromisesNothingAfterItsLoss(t *testing.T) {
	serveStatus(t, `,"nodes":[{"local":true}],"losses":[{"what":"everything"},{"lost":"the writes of the last 5m"}]`)
	if out := clitest.MustRun(t, "backup", "status"); strings.Contains(out, "last 5m") {
		t.Errorf("want no claim that the backups survive:\n%s", out)
	}

	wide := clitest.MustRun(t, "backup", "status", "-o", "wide")
	clitest.WantText(t, wide, "If the repository survives", "last 5m", "RESTIC", "LAST FOUND WHOLE")
}

func TestStatusFitsATerminalAndGivesEachReasonOnce(t *testing.T) {
	path := strings.Repeat("/directory", 9)
	serveStatus(t, fmt.Sprintf(`,"nodes":[{"error":%[1]q}],"volumes":[{"error":%[1]q}],
		"losses":[{"project":%[2]q,"what":"host path %[3]s","lost":"all files"}],
		"projects":[{"project":"shop","whole":true,"volumes":["db"],"slow_pauses":{"db":"3s"}},
			{"project":%[2]q,"skipped":[{"name":"a","reason":"no dump"},{"name":"b","reason":"no dump"}]}]`,
		strings.Repeat("a long\treason\n", 20), strings.Repeat("p", 63), path))

	out, _, _ := clitest.RunWithStreams(t, "backup status")
	for line := range strings.SplitSeq(out, "\n") {
		if width := utf8.RuneCountInString(line); width > 120 {
			t.Errorf("a line has %d columns: %s", width, line)
		}
	}

	clitest.WantText(t, strings.Join(strings.Fields(out), " "), path, "backup failed: see below",
		"lacks volumes a, b (for each, no dump)", "shop partial", "'checkpoint: required'", "No checkpoint covers")
}
