package server

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

// jsonEntries returns n entries of a JSON list or object. Each has its number in place of #.
func jsonEntries(n int, entry string) string {
	entries := make([]string, n)
	for i := range entries {
		entries[i] = strings.ReplaceAll(entry, "#", fmt.Sprint(i))
	}
	return strings.Join(entries, ",")
}

func TestScopeAndSizeAreCheckedBeforeTheEntries(t *testing.T) {
	s, _ := auditedServer(startTwoProjects(t))
	want := func(route, body, text string) {
		t.Helper()
		if got := requestAs(s.routes(), "ci", route+" "+body).Body.String(); !strings.Contains(got, text) {
			t.Errorf("%s %.40s = %.200s, want %s", route, body, got, text)
		}
	}
	for project, code := range map[string]string{"prod": `"forbidden"`, "staging": `"too_large"`} {
		invalid := fmt.Sprintf(`{"project":%q,"tmpfs":[%s]}`, project, jsonEntries(10_000, `"/dir#"`))
		want("POST /v1/plan", invalid, code)
		want("POST /v1/services", invalid, code)
		want("POST /v1/projects/staging/rehearsed-services", invalid, code)
		want("POST /v1/check", `[{"spec":`+invalid+`}]`, code)
	}
	specs := "[" + jsonEntries(fsm.MaxServiceAddress+1, `{"unknown":1}`) + "]"
	want("POST /v1/check", specs, "a cluster can have at most")
	mounts := `{"spec":{"project":"staging","volumes":[` + jsonEntries(100, `{"name":"v#"}`) + `]}}`
	want("POST /v1/check", "["+jsonEntries(11, mounts)+"]", "at most 1024 in all services")
	want("POST /v1/check", `[{"unknown":1}]`, "unknown field")
	want("POST /v1/projects/staging/data", `{"services":`+specs+`}`, "a cluster can have at most")
	want("POST /v1/projects/staging/names", `{"volumes":[`+jsonEntries(513, `"?"`)+`]}`, "at most 512")
}

func TestFaultsOfASpecGrowNoFasterThanTheSpec(t *testing.T) {
	s, _ := auditedServer(startTwoProjects(t))
	for name, keys := range map[string]func(n int) string{
		"mounted together": func(n int) string {
			const pair = `{"name":"a#","target":"/a#"},{"name":"b#","target":"/b#","if_lost":"restore"}`
			return `"volumes":[` + jsonEntries(n, pair) + `]`
		},
		"one of the secrets": func(n int) string {
			return `"secrets":{` + jsonEntries(n, `"S#":""`) + `},"command":[` + jsonEntries(n, `"${secret:X}"`) + `]`
		},
	} {
		faults := func(n int) string {
			return requestAs(s.routes(), "", `POST /v1/plan {"name":"web","image":"web",`+keys(n)+`}`).Body.String()
		}
		short, long := faults(200), faults(400)
		if !strings.Contains(long, name) || len(long) > 3*len(short) {
			t.Errorf("%s: %d bytes, and %d for twice the entries; want twice as many: %.200s",
				name, len(short), len(long), long)
		}
	}
}

func TestRestoreHintIsLeftOutBelowLevel18(t *testing.T) {
	n, c := atVolumeLevel(t)
	raiseLevel(t, n, fsm.ProjectLevel-1)
	spec := parseWeb(t, "volumes: [{name: data, target: /d, backup: {dump: [dump], restore_hint: load}}]", false)
	if p, err := c.Plan(t.Context(), spec, api.ApplyOptions{}); err != nil || !strings.Contains(p.Note, "backup.restore_hint is ignored") {
		t.Errorf("note %q, %v; want the hint left out with a note", p.Note, err)
	}
	if spec.Volumes[0].Backup.RestoreHint != "load" {
		t.Error("the caller's spec has lost its hint")
	}
}
