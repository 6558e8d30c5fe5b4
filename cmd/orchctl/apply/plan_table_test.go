package apply

import (
	"strings"
	"testing"
	"unicode/utf8"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

func printedPlan(p api.Plan, notes *shownNotes, all bool) string {
	var out strings.Builder
	p.Service, p.Base, p.Revision = "web", 1, max(p.Revision, 1)
	planPrinter{Result: Result{Plan: p}, w: &out, notes: notes, all: all}.print()
	return out.String()
}

func TestChangesAreShownInWords(t *testing.T) {
	change := func(key, from, to string) api.Change { return api.Change{Key: key, From: from, To: to} }
	separated := change("separated.volumes.pgdata", "", "shop-pgdata")
	for want, changes := range map[string][]api.Change{
		"hosts: (any host) -> a.example, b.example": {change("hosts", "", `["a.example","b.example"]`)},
		`command: sh -c "a b" -> sh -c a b`:         {change("command", `["sh","-c","a b"]`, `["sh","-c","a","b"]`)},
		"ports: (none) -> container=22 public=2222": {change("ports", "", `[{"public":2222,"container":22}]`)},
		"labels.a: [1] -> 1":                        {change("labels.a", "[1]", "1")},
		"volumes: (old value) -> (new value)":       {change("volumes", "(old value)", "(new value)")},
		"volumes.shop-pgdata: (none) -> /data": {
			separated, change("volumes", "", `[{"name":"shop-pgdata","target":"/data","backup":{}}]`)},
		"volumes.a.backup.dump: (none) -> pg_dump shop": {change("volumes",
			`[{"name":"a","backup":{}}]`, `[{"name":"a","backup":{"dump":["pg_dump","shop"]}}]`)},
		"name of volume pgdata in the cluster: (none) -> shop-pgdata": {separated},
		"files./sql: the copy at /sql has new content or permissions": {
			change("files./sql", "(old value)", "(new value)")},
		"secret_env.A: (plain value) -> (secret value)": {
			change("env.A", "(old value)", ""), change("secret_env.A", "", "(new value)")},
		"env.A: (secret value) -> (plain value)": {
			change("env.A", "", "(new value)"), change("secret_env.A", "(old value)", "")},
	} {
		got := printedPlan(api.Plan{Revision: 2, Changes: changes}, &shownNotes{}, false)
		if want := "service web: revision 1 becomes 2\n  " + want + "\n"; got != want {
			t.Errorf("plan = %q, want %q", got, want)
		}
	}
}

func TestPlanFitsTheWidth(t *testing.T) {
	const command, yaml = "'orchctl volume move data NODE'", "x-orch: {rollout: {order: start-first}}"
	for n := range 150 {
		words, long := strings.Repeat("é ", n/2)+strings.Repeat("x", n%2+1), strings.Repeat("y", 2*n)
		p := api.Plan{Revision: 2, Pause: true, AvoidPause: words + " set " + yaml,
			Note:    "the node's " + words + " run " + command + "; its data is on n1",
			Changes: []api.Change{{Key: "page", From: long, To: words}},
			Rows:    []api.PlanRow{{Number: 1, Action: "renew", Reason: words + " " + long}}}
		got := printedPlan(p, &shownNotes{}, true)
		for line := range strings.SplitSeq(got, "\n") {
			if utf8.RuneCountInString(line) > cli.LineWidth {
				t.Fatalf("a line is longer than %d columns:\n%s", cli.LineWidth, got)
			}
		}
		for _, whole := range []string{command, yaml, "its data is on n1"} {
			if !strings.Contains(got, whole) {
				t.Fatalf("%s is not on one line:\n%s", whole, got)
			}
		}
		if count := strings.Count(got, "é"); count != 4*(n/2) {
			t.Fatalf("%d of %d words are left:\n%s", count, 4*(n/2), got)
		}
	}
}

func TestNoteOutlivesTheDeploymentThatShowedIt(t *testing.T) {
	volumes := []api.PlanVolume{{Name: "data", Target: "/data", Note: "its data is on n1", Node: "n1"}}
	idle, update := api.Plan{Volumes: volumes}, api.Plan{Revision: 2, Volumes: volumes}
	var notes shownNotes
	for i, step := range []struct {
		plan  api.Plan
		shown bool
	}{{idle, false}, {update, true}, {idle, false}, {update, false}} {
		notes = shownNotes{earlier: notes.current} // as if only one deployment were kept
		if got := printedPlan(step.plan, &notes, false); strings.Contains(got, "its data") != step.shown {
			t.Errorf("step %d: want the note: %t\n%s", i, step.shown, got)
		}
	}
}

func TestTableOfContainersIsShownForAMove(t *testing.T) {
	for node, want := range map[string]bool{"n1": false, "n2": true} {
		p := api.Plan{Revision: 2, Volumes: []api.PlanVolume{{Name: "data", Node: node}},
			Rows: []api.PlanRow{{Number: 1, Node: "n1", Action: "renew"}}}
		if got := printedPlan(p, &shownNotes{}, false); strings.Contains(got, "CONTAINER") != want {
			t.Errorf("volume on %s: want a table: %t\n%s", node, want, got)
		}
	}
}
