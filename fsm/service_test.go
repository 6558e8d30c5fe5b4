package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

func addressOf(t *testing.T, s *State, service string) int {
	t.Helper()
	sv, ok := s.Service(service)
	if !ok {
		t.Fatalf("service %s does not exist", service)
	}
	return sv.AddressNumber
}

func TestDeletedServiceGetsItsAddressBack(t *testing.T) {
	for level, want := range map[int]int{11: 3, 12: 1} {
		s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: level})
		for _, c := range []Command{putWithRoutes("users", "/u"), RemoveService{Name: "users"}, putWithRoutes("shop", "/s"), putWithRoutes("users", "/u")} {
			s = mustApply(t, s, c)
		}
		if got := addressOf(t, s, "users"); got != want || len(s.ReservedAddresses) > 0 {
			t.Errorf("level %d: address = %d with %v reserved, want %d and none", level, got, s.ReservedAddresses, want)
		}
	}
}

func TestReservedAddressIsUsedLast(t *testing.T) {
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: 12})
	s = mustApply(t, mustApply(t, s, putWithRoutes("users", "/u")), RemoveService{Name: "users"})
	wrapped := *s
	wrapped.LastAddressNumber = MaxServiceAddress
	if got := addressOf(t, mustApply(t, &wrapped, putWithRoutes("shop", "/s")), "shop"); got != 2 {
		t.Errorf("after a full rotation the address = %d, want 2, because 1 is reserved", got)
	}

	full := draft{State: *s}
	for n := 2; n <= MaxServiceAddress; n++ {
		full.Services = append(full.Services, Service{AddressNumber: n})
	}
	if got := full.allocateAddress("shop"); got != 1 {
		t.Errorf("with no free address the address = %d, want the reserved 1", got)
	}
}

func TestReservedAddressesAreBounded(t *testing.T) {
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: 12})
	for n := range maxReservedAddresses + 1 {
		name := fmt.Sprint("preview-", n)
		s = mustApply(t, mustApply(t, s, putWithRoutes(name, "/p")), RemoveService{Name: name})
	}
	if got := s.ReservedAddresses; len(got) != maxReservedAddresses || got[0].Service != "preview-1" {
		t.Errorf("%d addresses are reserved, the oldest for %s; want %d, the oldest for preview-1", len(got), got[0].Service, maxReservedAddresses)
	}
}

func putWithAliases(project, name string, aliases ...string) PutService {
	return PutService{Spec: appspec.Spec{Name: name, Image: "x", Project: project, Private: true, Aliases: aliases}.WithDefaults()}
}

func TestAliasOwner(t *testing.T) {
	s := composeCluster(t)
	for _, c := range []PutService{
		putWithAliases("blog", "cache"),
		putWithAliases("blog", "mysql", "my_db", "db.example.com", "both"),
		putWithAliases("shop", "redis", "cache", "both"),
		putWithAliases("", "plain", "api.example.com"),
	} {
		s = mustApply(t, s, c)
	}
	for _, c := range []struct{ project, name, want string }{
		{"blog", "my_db", "mysql"}, {"blog", "db.example.com", "mysql"}, {"blog", "both", "mysql"}, {"blog", "cache", ""},
		{"shop", "cache", "redis"}, {"shop", "both", "redis"}, {"shop", "my_db", "mysql"}, {"shop", "db.example.com", ""},
		{"", "both", ""}, {"", "cache", ""}, {"", "api.example.com", "plain"}, {"blog", "api.example.com", ""},
	} {
		if got := s.AliasOwner(appspec.Spec{Project: c.project}, c.name); got != c.want {
			t.Errorf("alias %s in project %q leads to %q, want %q", c.name, c.project, got, c.want)
		}
	}
	separated := appspec.Spec{Project: "wiki",
		Separated: appspec.Separated{Services: map[string]string{"my_db": "wiki-db"}}}
	if got := s.AliasOwner(separated, "my_db"); got != "" {
		t.Errorf("a separated name leads to %s, want no other project's service", got)
	}
}

func TestAliasClashesAreRefused(t *testing.T) {
	db := putWithAliases("shop", "shop-db", "pg", "db")
	db.Spec.Separated.Services = map[string]string{"db": "shop-db", "web": "shop-web"}
	web := putWithAliases("shop", "shop-web")
	web.Spec.Separated = db.Spec.Separated
	s := mustApply(t, mustApply(t, composeCluster(t), db), web)
	wantRefusalText(t, s, putWithAliases("shop", "other", "pg"), ErrExists, "alias pg belongs to service shop-db, and services cannot share a name")
	wantRefusalText(t, s, putWithAliases("shop", "other", "web"), ErrExists, "alias web is the name of service shop-web")
	wantRefusalText(t, s, putWithAliases("shop", "pg"), ErrExists, "the name pg is an alias of service shop-db")
	wantRefusalText(t, s, putWithAliases("", "other", "acts"), ErrExists, "alias acts is the name of service acts")
	mustApply(t, s, putWithAliases("blog", "pg", "web", "acts", "pg"))
}

func TestRollbackTakesNoAlias(t *testing.T) {
	s := mustApply(t, composeCluster(t), putWithAliases("shop", "mysql", "db", "sql"))
	s = mustApply(t, s, putWithAliases("shop", "mysql"))
	s = mustApply(t, s, putWithAliases("shop", "postgres", "db"))
	s = mustApply(t, s, RollBack{Service: "mysql", Left: 2, To: 1})
	if sv, _ := s.Service("mysql"); !slices.Equal(sv.Spec.Aliases, []string{"sql"}) || sv.Newest().Build != 1 {
		t.Errorf("after the rollback: aliases %q and build %d, want only sql, and build 1", sv.Spec.Aliases, sv.Newest().Build)
	}
}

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

func TestInvalidLifecycleKeysAreRefused(t *testing.T) {
	s := &State{Services: []Service{
		{Name: "api", Spec: appspec.Spec{DependsOn: map[string]string{"db": appspec.ConditionStarted}}},
		{Name: "db", Spec: appspec.Spec{DependsOn: map[string]string{"web": appspec.ConditionStarted}}},
		{Name: "job", Spec: appspec.Spec{RunOnce: true}},
		{Name: "old", Removing: true},
	}}
	const conflict = "cannot be set for a service that runs once: remove it, or remove run_once"
	on := func(name, condition string) appspec.Spec {
		return appspec.Spec{DependsOn: map[string]string{name: condition}}
	}
	for _, c := range []struct {
		spec appspec.Spec
		want string
	}{
		{on("job", appspec.ConditionCompleted), "<nil>"},
		{appspec.Spec{RunOnce: true, Restart: "on-failure:3"}, "<nil>"},
		{on("none", "started:optional"), "<nil>"},
		{on("api", "completed:optional"), "api never completes"},
		{on("job", ":optional"), `got ":optional"`},
		{on("web", appspec.ConditionStarted), "depends_on.web: a service cannot depend on itself"},
		{on("job", "ready"), `depends_on.job: expected "started", "healthy" or "completed", got "ready"`},
		{on("none", appspec.ConditionStarted), "depends_on.none: no such service"},
		{on("old", appspec.ConditionStarted), "depends_on.old: no such service"},
		{on("api", appspec.ConditionCompleted), "api never completes"},
		{on("api", appspec.ConditionHealthy), "dependency cycle web -> api -> db -> web"},
		{appspec.Spec{Restart: "on-failure:0"}, `restart: expected "always"`},
		{appspec.Spec{RunOnce: true, Restart: "always"}, `restart: expected "no"`},
		{appspec.Spec{RunOnce: true, Restart: "on-failure:0"}, `restart: expected "no"`},
		{appspec.Spec{RunOnce: true, Restart: "3"}, `restart: expected "no"`},
		{appspec.Spec{RunOnce: true, Routes: []string{"/"}}, "routes: " + conflict},
		{appspec.Spec{RunOnce: true, Health: appspec.Health{Type: appspec.HealthTCP}}, "health: " + conflict},
		{appspec.Spec{RunOnce: true, Scale: appspec.Scale{Max: 3}}, "does not autoscale"},
	} {
		c.spec.Name, c.spec.Image = "web", "web:1"
		err := c.spec.WithDefaults().Validate()
		if err == nil {
			err = s.CheckDependencies(c.spec)
		}
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("error = %v, want %q", err, c.want)
		}
	}
}

func TestOptionalDependencyRequiresLevel18(t *testing.T) {
	if level, key := RequiredLevel(PutService{Spec: appspec.Spec{DependsOn: map[string]string{"db": "healthy:optional"}}}); level != ProjectLevel {
		t.Errorf("level = %d for %q, want %d", level, key, ProjectLevel)
	}
}

func specMarksSnapshot() *State {
	spec := privateSpec("shop", "web")
	revision := Revision{Number: 1, Build: 1, Spec: spec, Marks: appspec.SpecMarks{Compose: true, GuessedCheck: true}}
	return &State{Level: DeploymentLevel, Applied: 9,
		Services: []Service{{Name: "web", Spec: spec, Revisions: []Revision{revision}}}}
}

func specMarksSamples() map[string]Command {
	r := specMarksSnapshot().Services[0].Newest()
	return map[string]Command{"05-put-service-level-19-marks": PutService{Spec: r.Spec, Marks: r.Marks}}
}

func TestMarksFollowTheirSpecAndMakeNoRevision(t *testing.T) {
	spec, changed := privateSpec("shop", "web"), privateSpec("shop", "web")
	changed.Timeout++
	marks, others := appspec.SpecMarks{Compose: true, GuessedCheck: true}, appspec.SpecMarks{Compose: true}
	marked, unmarked := PutService{Spec: spec, Marks: marks, Fingerprint: "1:a"}, PutService{Spec: spec}
	for name, tt := range map[string]struct {
		commands        []Command
		revision, build uint64
		want            appspec.SpecMarks
	}{
		"only marks are added":    {[]Command{unmarked, marked}, 1, 1, appspec.SpecMarks{}},
		"only marks are left out": {[]Command{marked, unmarked}, 1, 1, marks},
		"added with a change":     {[]Command{PutService{Spec: changed}, marked}, 2, 1, marks},
		"restart":                 {[]Command{marked, PutService{Spec: spec, Restart: "r"}}, 2, 2, marks},
		"restart with others":     {[]Command{marked, PutService{Spec: spec, Restart: "r", Marks: others}}, 2, 2, others},
		"new image without marks": {[]Command{marked, PutService{Spec: spec, Fingerprint: "1:b"}}, 2, 2, marks},
		"change without marks":    {[]Command{marked, PutService{Spec: changed}}, 2, 1, appspec.SpecMarks{}},
		"rollback": {[]Command{marked, PutService{Spec: changed, Marks: others}, RollBack{Service: "web", Left: 2, To: 1}},
			3, 1, marks},
	} {
		s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: DeploymentLevel})
		for _, c := range tt.commands {
			s = mustApply(t, s, c)
		}
		sv, _ := s.Service("web")
		if r := sv.Newest(); r.Number != tt.revision || r.Build != tt.build || r.Marks != tt.want {
			t.Errorf("%s: revision %d of build %d with %+v, want %d of %d with %+v",
				name, r.Number, r.Build, r.Marks, tt.revision, tt.build, tt.want)
		}
	}
}
