package cli

import (
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func wantLines(t *testing.T, table string, want ...string) {
	t.Helper()
	got := strings.Split(strings.TrimSpace(table), "\n")
	for i := range got {
		got[i] = strings.Join(strings.Fields(got[i]), " ")
	}
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("table:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestServiceTable(t *testing.T) {
	services := []api.ServiceStatus{
		{Name: "db", Project: "shop", State: api.StateHealthy, Ready: 1, Desired: 1, Image: "pg@sha256:" + strings.Repeat("ab", 32),
			Private: true, ContainerPort: 5432, Created: time.Now().AddDate(0, 0, -31).Add(-2 * time.Hour)},
		{Name: "web", State: api.StateCrashing, Cause: "web/1:\t\x1b[2Jexit\ncode 1", Desired: 2, Image: "web:1", Min: 1, Max: 3,
			Hosts: []string{"a.example", "b.example"}, Routes: []string{"/api"}, ScaleReason: "manually scaled to 2",
			Ports: []appspec.PublishedPort{{Public: 8080, Container: 80}, {Public: 22, Container: 22, Address: appspec.LoopbackAddress}}},
	}
	var table, wide strings.Builder
	ServiceTable(&table, services, false)
	wantLines(t, table.String(), "SERVICE PROJECT STATE READY IMAGE ADDRESS AGE CAUSE",
		"db shop healthy 1/1 pg@sha256:abababababab db:5432 31d",
		"web - crashing 0/2 web:1 a.example/api,b.example/api,+2 - web/1: exit code 1")
	ServiceTable(&wide, services[1:], true)
	wantLines(t, wide.String(), "SERVICE PROJECT STATE READY IMAGE ADDRESS AGE DESIRED HEALTHY MIN-MAX TURN REQUESTS HOSTS PORTS REASON CAUSE",
		"web - crashing 0/2 web:1 a.example/api,b.example/api,+2 - 2 0 1-3 0 0 a.example,b.example 8080->80,127.0.0.1:22->22 "+
			"manually scaled to 2 web/1: exit code 1")
}

func TestContainerTableMarksOnlyAnExactTurn(t *testing.T) {
	var table strings.Builder
	ContainerTable(&table, []api.Row{
		{Service: "exact", Number: 1, ExactTurn: true},
		{Service: "exact", Number: 2, ExactTurn: true, Turn: 1},
		{Service: "leased", Number: 1, Turn: 1},
	}, Wide)

	wantLines(t, table.String(), "CONTAINER STATE RESTARTS AGE NODE PORT STATUS TURN GENERATION PHASE IMAGE REASON",
		"exact/1 0 - - - - 0 0", "exact/2 0 - - - - 1 0", "leased/1 0 - - - - - 0")
}

func TestEventTableFoldsRepeats(t *testing.T) {
	var events []api.Event
	add := func(kind, service, reason string) {
		at := time.Date(2026, 3, 1, 14, 0, len(events), 0, time.Local)
		e := api.Event{Index: uint64(len(events) + 1), At: at, Kind: kind, Service: service, Reason: reason}
		if service != "" {
			e.Number, e.Node = 1, "n1"
		}
		events = append(events, e)
	}
	add("healthy", "web", "")
	for range 3 {
		add("died", "web", "exit code 1")
		add("back-off", "web", "exit code 1; relaunches so far: 1, next in 1s")
		add("relaunched", "web", "port 8000 generation 2: exit code 1")
		add("healthy", "web", "")
		add("noted", "", "the same")
		add("unready", "db", "busy")
		add("ready", "db", "")
	}
	add("renewing", "web", "revision 2")
	add("died", "web", "exit code 2")
	add("relaunched", "web", "port 8000 generation 6: exit code 2")
	var table, wide strings.Builder
	NewEventTable(&table, false).PrintFolded(events)
	wantLines(t, strings.ReplaceAll(table.String(), "2026-03-01 14:00", ""), "TIME EVENT SERVICE NODE REASON",
		":00 healthy web/1 n1",
		":17 crash-loop web/1 n1 3 restarts since :01; last cause: exit code 1",
		":18 healthy web/1 n1",
		":19 noted - - the same (3 times since :05)",
		":20 unready db/1 n1 busy (3 times since :06)",
		":21 ready db/1 n1",
		":22 replacing web/1 n1 revision 2",
		":23 died web/1 n1 exit code 2",
		":24 relaunched web/1 n1 port 8000 generation 6: exit code 2")
	NewEventTable(&wide, true).PrintFolded(events)
	if lines := strings.Count(wide.String(), "\n"); lines != len(events)+1 {
		t.Errorf("the wide table has %d lines, want a header and %d events", lines, len(events))
	}
}

func TestFoldingKeepsCrashesAndTheirCauses(t *testing.T) {
	const crash, move = "died=oom,relaunched=port 1 generation 2: oom,healthy=,", "relaunched=port 1 generation 2: node n1 is down,healthy=,"
	const flap = "unready=503,ready=,"
	const clean = "died=zero,relaunched=port 1: zero,healthy=,"
	const early = "died=zero,back-off=zero,relaunched=port 1: zero,"
	const stop = "renewing=503,stopping=,stopped=,"
	const repair = "unhealthy=503," + stop + "relaunched=port 1: 503,"
	for events, want := range map[string]string{
		flap + crash + flap + flap:      flap + crash + flap + flap,
		crash + flap + flap + flap:      crash + "unready=503 (3 times since T),ready=,",
		strings.Repeat(crash, 3) + flap: "crash-loop=3 restarts since T; last cause: oom,healthy=," + flap,
		strings.Repeat(move, 3):         strings.Repeat(move, 3),

		strings.Repeat(clean, 3) + crash: "relaunched=exit code 0 (3 times since T),healthy=," + crash,
		strings.Repeat(early, 3):         "crash-loop=3 restarts since T; last cause: zero,",
		strings.Repeat(repair, 3):        "unhealthy=503,crash-loop=3 restarts since T; last cause: 503,",
		stop + "renewed=,":               stop + "renewed=,",
	} {
		var list []api.Event
		for event := range strings.SplitSeq(strings.TrimSuffix(events, ","), ",") {
			kind, reason, _ := strings.Cut(event, "=")
			list = append(list, api.Event{Kind: kind, Service: "web", Number: 1, Reason: reason})
			if strings.HasSuffix(reason, "zero") {
				list[len(list)-1].Code = fsm.CauseExitZero
			}
		}
		got := ""
		for _, e := range FoldEvents(list) {
			got += e.Kind + "=" + strings.ReplaceAll(e.Reason, e.At.Local().Format(time.DateTime), "T") + ","
		}
		if got != want {
			t.Errorf("%s is folded to %s, want %s", events, got, want)
		}
	}
}
