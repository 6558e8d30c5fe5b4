package main

import (
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

func TestServicesTableShowsPublishedPorts(t *testing.T) {
	ports := []fsm.PublishedPort{{Public: 8080, Container: 80}, {Public: 5432, Container: 5432, Address: fsm.LoopbackAddress}}
	var with, without strings.Builder
	servicesTable(&with, []api.ServiceStatus{{Name: "one"}, {Name: "two", Ports: ports}, {Name: "six", Ports: slices.Repeat(ports, 3)}})
	for _, want := range []string{"\tPORTS\tREASON", "\t-\t", "\t8080->80, 127.0.0.1:5432->5432\t", "8080->80 and 3 more\t"} {
		if !strings.Contains(with.String(), want) {
			t.Errorf("table lacks %q:\n%s", want, &with)
		}
	}
	if servicesTable(&without, []api.ServiceStatus{{Name: "one"}}); strings.Contains(without.String(), "PORTS") {
		t.Errorf("table has a column for ports that no service has:\n%s", &without)
	}
}

func TestServicesStartAfterLaterPortsAreClaimed(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	writeTestFile(t, "two.yaml", "name: first\nimage: a\nprivate: true\n---\nname: second\nimage: a\nprivate: true\nports: [{public: 8000, container: 80}]\n")
	seen := len(l.View().Events)
	mustRun(t, "apply", "-f", "two.yaml")
	var got []string
	for _, e := range l.View().Events[seen:] {
		got = append(got, e.Kind+" "+e.Service)
	}
	if want := []string{"service-added first", "service-added second", "service-started first"}; !slices.Equal(got, want) {
		t.Errorf("events = %q, want %q", got, want)
	}
}

func TestPausingAnotherServiceNeedsConfirmation(t *testing.T) {
	for _, pause := range []bool{false, true} {
		plan := api.Plan{Service: "web", Revision: 1, PortMoves: []api.PlanPortMove{{Service: "db", Number: 1, Port: 8000, Pause: pause}}}
		var out strings.Builder
		planTable(&out, applyResult{Plan: plan}, false)
		if changesRunningService([]applyResult{{Plan: plan}}) != pause || strings.Contains(out.String(), "db is down") != pause {
			t.Errorf("pause = %t, want the confirmation and the plan to agree:\n%s", pause, &out)
		}
	}
}
