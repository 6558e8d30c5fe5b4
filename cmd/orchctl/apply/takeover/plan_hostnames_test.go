package takeover

import (
	"fmt"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// shopWithFiles returns a move of the shop, whose db has Docker's default host name and these files in its volume.
func shopWithFiles(t *testing.T, files ...string) *Move {
	f := shop()
	f.old[0].ID, f.old[0].Config.Hostname = oldID+"cdef", oldID
	f.old[0].Mounts[0].Source = directoryWith(t, files...)
	f.Services[0].Spec.Name, f.Services[0].Spec.Hostname = "db", "db"
	return &Move{facts: f}
}

func TestPlanKeepsDataUnderOldHostname(t *testing.T) {
	const store, line = "mnesia/rabbit@" + oldID + "/queue", "\n  hostname: \"" + oldID + "\"\n"
	unchanged := func(*facts) {}
	rename := func(from, to string) func(*facts) {
		return func(f *facts) { f.old[0].Config.Hostname, f.Services[0].Spec.Hostname = from, to }
	}
	bind := func(spec appspec.Spec) func(*facts) {
		return func(f *facts) {
			f.old[0].Mounts[0].Type = bindMount
			s := &f.Services[0].Spec
			s.Volumes, s.Mounts = spec.Volumes, spec.Mounts
			s.Bundles = spec.Bundles
		}
	}
	withDomain := func(f *facts) {
		rename("mq", "mq")(f)
		f.old[0].Config.Domainname = "example.com"
	}
	addReplica := func(f *facts) {
		replica := f.old[0]
		replica.ID, replica.Config.Hostname = "ba9876543210fe", "ba9876543210"
		f.old = append(f.old, replica)
	}

	for _, c := range []struct {
		name, file       string
		change           func(*facts)
		refusal, warning string
	}{
		{"unrelated files", "base/1", unchanged, "", ""},
		{"line added", store, rename(oldID, oldID), "", ""},
		{"name of an earlier container", "rabbit@ba9876543210", unchanged, "", ""},
		{"short name in another word", "db.sqlite3", rename("db", "sql"), "", "changes from db to sql"},
		{"first label stays", "rabbit@mq", rename("mq.example.com", "mq"), "", "changes from mq.example.com to mq"},
		{"numbered name stays", "rabbit@db-1", rename("db-1", ""), "", ""},
		{"read-only mount", store, func(f *facts) { f.old[0].Mounts[0].RW = false }, "", ""},
		{"directory that is left out", store, bind(appspec.Spec{}), "", "is left out"},
		{"replicas without such files", "base/1", addReplica, "", ""},

		{"volume", store, unchanged, line, ""},
		{"stopped container", store, func(f *facts) { stopWith(noRestart)(&f.old[0]) }, line, ""},
		{"imported directory", store, bind(shop().Services[0].Spec), line, ""},
		{"path of the node", store, bind(appspec.Spec{Mounts: []appspec.Mount{{Target: "/data"}}}), line,
			"is not copied"},
		{"copied directory", store, bind(appspec.Spec{Bundles: []appspec.Bundle{{Target: "/data"}}}), line,
			"becomes a copy"},
		{"edited file", "rabbit@mq", rename("mq", "broker"), `hostname: "mq"`, ""},
		{"first label changes", "rabbit@mq", rename("mq.example.com", "db"), `hostname: "mq.example.com"`, ""},
		{"domainname", "rabbit@mq.example.com", withDomain, `hostname: "mq.example.com"`, ""},
		{"replicas", store, addReplica, "a service of its own", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := shopWithFiles(t, c.file)
			c.change(&m.facts)
			m.searchHostnames(t.Context(), newPlan(m.facts))

			p := newPlan(m.facts)
			if err := p.err(); (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
				t.Errorf("refusal = %v, want %q", err, c.refusal)
			}
			warnings := strings.Join(p.Warnings, "\n")
			if (warnings == "") != (c.warning == "") || !strings.Contains(warnings, c.warning) {
				t.Errorf("warnings = %q, want %q", warnings, c.warning)
			}
		})
	}
}

func TestPlanWarnsOfIncompleteSearch(t *testing.T) {
	p := newPlan(shopWithFiles(t).facts) // nothing has been searched

	const want = `give it hostname: "` + oldID + `"`
	if losses := strings.Join(p.Losses(), "\n"); p.err() != nil || !strings.Contains(losses, want) {
		t.Errorf("refusal = %v, losses = %q, want only a loss with %s", p.err(), losses, want)
	}
}
