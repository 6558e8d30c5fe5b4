package fsm

import (
	"testing"
	"time"

	"orch/fsm/appspec"
)

func workerSamples() map[string]Command {
	spec := appspec.Spec{Name: "beat", Image: "shop"}
	startsFirst := spec
	startsFirst.Rollout.Order = appspec.StartFirst

	return map[string]Command{
		"05-put-service-level-22-allows-worker": PutService{Spec: spec, Marks: appspec.SpecMarks{Compose: true, AllowsWorker: true}},
		"05-put-service-level-22-start-first":   PutService{Spec: startsFirst},

		"167-report-listening": ReportListening{Node: "n1", Service: "beat", Number: 1, Created: 7, Listening: ListeningNever},
		"168-pause-worker":     PauseWorker{Row: Row{Service: "beat", Number: 1, Generation: 2, Seen: 9}, Reason: "a move"},
	}
}

func workerSnapshot() *State {
	s := maxInFlightSnapshot()
	s.Services[0].Listening = ListeningNever
	s.Services[0].Revisions[0].Marks = appspec.SpecMarks{Compose: true, AllowsWorker: true}
	s.Nodes = []Node{{ID: "n1", Status: NodeAlive}}
	s.Containers = []Container{{Service: "web", Number: 1, Generation: 1, Node: "n1", Port: 8000, Build: 1,
		Desired: Draining, Observed: Running, Paused: true, PausedEarly: true}}
	return s
}

var workerMarks = appspec.SpecMarks{Compose: true, AllowsWorker: true}

func workerSpec(image string) appspec.Spec {
	return appspec.Spec{Name: "beat", Image: image, Private: true,
		Health: appspec.Health{Type: appspec.HealthNone}}.WithDefaults()
}

// clusterWithBeat returns a cluster in which beat/1 is placed.
func clusterWithBeat(t *testing.T, marks appspec.SpecMarks) *State {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: ExplicitSettingsLevel, Seen: s.Applied})
	s = mustApply(t, s, PutService{Spec: workerSpec("shop:1"), Marks: marks})
	return mustApply(t, s, Place{Service: "beat", Number: 1, Node: "n1", Port: 8100})
}

func beatReport(s *State, listening Listening) ReportListening {
	row, _ := s.Container("beat", 1)
	return ReportListening{Node: "n1", Service: "beat", Number: 1, Created: row.Created, Listening: listening}
}

func wantWorker(t *testing.T, s *State, want bool, when string) {
	t.Helper()
	if sv, _ := s.Service("beat"); sv.IsWorker() != want || s.ServiceStopsFirst(sv) != want {
		t.Errorf("%s: IsWorker = %t, ServiceStopsFirst = %t, want %t", when, sv.IsWorker(), s.ServiceStopsFirst(sv), want)
	}
}

func TestServiceIsAWorkerUntilItListens(t *testing.T) {
	s := clusterWithBeat(t, workerMarks)
	wantWorker(t, s, false, "before a node has looked")

	s = mustApply(t, s, beatReport(s, ListeningNever))
	wantWorker(t, s, true, "while it does not listen")

	s = mustApply(t, s, beatReport(s, ListeningSeen))
	s = mustApply(t, s, PutService{Spec: workerSpec("shop:2"), Marks: workerMarks})
	s = mustApply(t, s, beatReport(s, ListeningNever))
	wantWorker(t, s, false, "while its next version starts")
}

func TestListeningReportIsChecked(t *testing.T) {
	s := clusterWithBeat(t, workerMarks)
	ofEarlierRow, ofOtherNode := beatReport(s, ListeningSeen), beatReport(s, ListeningSeen)
	ofEarlierRow.Created--
	ofOtherNode.Node = "n2"

	wantRefusal(t, s, ofEarlierRow, ErrStale, "has changed")
	wantRefusal(t, s, ofOtherNode, ErrStale, "has changed")
	wantRefusal(t, s, beatReport(s, "sometimes"), ErrOutOfRange, "sometimes")
}

func TestStoredServiceBecomesAWorkerAtItsNextApply(t *testing.T) {
	stored := clusterWithBeat(t, appspec.SpecMarks{Compose: true})
	stored = mustApply(t, stored, beatReport(stored, ListeningNever))
	wantWorker(t, stored, false, "before the apply")

	s := mustApply(t, stored, PutService{Spec: workerSpec("shop:1"), Marks: workerMarks})
	wantWorker(t, s, true, "after an unchanged apply")
	if sv, _ := s.Service("beat"); len(sv.Revisions) != 1 || len(s.Events) != len(stored.Events) {
		t.Errorf("revisions = %d, events = %+v, want no new one", len(sv.Revisions), s.Events)
	}

	s = mustApply(t, stored, PutService{Spec: workerSpec("broken"), Marks: workerMarks})
	wantWorker(t, s, true, "during an update")

	s = mustApply(t, s, RollBack{Service: "beat", Left: 2, To: 1, Failed: true})
	wantWorker(t, s, true, "during its rollback")
}

func TestSpecsThatAreNoWorkers(t *testing.T) {
	for name, change := range map[string]func(*appspec.Spec){
		"a route":       func(s *appspec.Spec) { s.Private, s.Routes = false, []string{"/beat"} },
		"a public port": func(s *appspec.Spec) { s.Protocol, s.PublicPort = appspec.TCP, 5432 },
		"a published port": func(s *appspec.Spec) {
			s.Ports = []appspec.PublishedPort{{Public: 9000, Container: 9000}}
		},
		"a TCP check": func(s *appspec.Spec) { s.Health.Type = appspec.HealthTCP },
		"start-first": func(s *appspec.Spec) { s.Rollout.Order = appspec.StartFirst },
	} {
		s := clusterWithBeat(t, workerMarks)
		s = mustApply(t, s, beatReport(s, ListeningNever))

		spec := workerSpec("shop:1")
		change(&spec)
		wantWorker(t, mustApply(t, s, PutService{Spec: spec, Marks: workerMarks}), false, "with "+name)
	}
}

func TestLongerGraceAppliesToTheContainerThatItsUpdateStops(t *testing.T) {
	s := clusterWithBeat(t, workerMarks)
	row, _ := s.Container("beat", 1)

	for grace, want := range map[time.Duration]time.Duration{time.Minute: time.Minute, time.Second: 10 * time.Second} {
		spec := workerSpec("shop:2")
		spec.Grace = appspec.Duration(grace)

		if sv, _ := mustApply(t, s, PutService{Spec: spec}).Service("beat"); sv.GraceOf(row) != want {
			t.Errorf("with a new grace of %s, GraceOf = %s, want %s", grace, sv.GraceOf(row), want)
		}
	}
}

func TestWorkerIsPausedOnlyAheadOfAFreeze(t *testing.T) {
	s := clusterWithBeat(t, workerMarks)
	row, _ := s.Container("beat", 1)
	wantRefusal(t, s, PauseWorker{Row: row.Row()}, ErrStale, "about to be frozen")
}
