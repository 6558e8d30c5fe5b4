package fsm

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

// withSecondRevision returns twoNodeCluster with a second revision that has a different image.
func withSecondRevision(t testing.TB) *State {
	s := mustApply(t, twoNodeCluster(t), EndRollout{Service: "acts", Revision: 1, Outcome: Good})
	return mustApply(t, s, PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:2"}.WithDefaults(), Base: 1, By: "ann", Why: "release 2"})
}

func actsService(t testing.TB, s *State) Service {
	t.Helper()
	sv, ok := s.Service("acts")
	if !ok {
		t.Fatal("no service")
	}
	return sv
}

// A renewed row keeps its number and port, and its next container has the newest build.
func TestRenew(t *testing.T) {
	s := withSecondRevision(t)
	s = mustApply(t, s, SetStatus{Row: actsRow(t, s, 1).Row(), Status: true})
	was := actsRow(t, s, 1)
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, Renew{Row: was.Row(), Node: "n2", Build: 1}); !errors.Is(err, ErrStale) {
		t.Errorf("renewing with an old build: %v, want ErrStale", err)
	}
	s = mustApply(t, s, Renew{Row: was.Row(), Node: "n2", Build: 2, Deadline: 77, Reason: "revision 2"})
	if r := actsRow(t, s, 1); s.InRotation(r) || r.Phase() != Draining || r.DrainDeadline != 77 || r.Generation != 1 || r.Image != "acts:1" {
		t.Errorf("while it drains: %+v", r)
	}
	s = mustApply(t, s, Stop{Row: actsRow(t, s, 1).Row(), Reason: "released"})
	s = mustApply(t, s, Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Phase: Stopped, Reason: "stopped as ordered"})
	want := Container{
		Service: "acts", Number: 1, Generation: 2, Node: "n2", Port: 8000, Desired: Running, Observed: Pending,
		Build: 2, Began: s.Stamp, Image: "acts:2", Reason: "moved from node n1", Since: s.Stamp, Created: was.Created, Index: s.Applied,
	}
	if r := actsRow(t, s, 1); r != want {
		t.Errorf("renewed row =\n%+v, want\n%+v", r, want)
	}
	s = mustApply(t, s, Observe{Node: "n2", Service: "acts", Number: 1, Generation: 2, Phase: Running})
	s = mustApply(t, s, SetStatus{Row: actsRow(t, s, 1).Row(), Status: true})
	if r := actsRow(t, s, 1); !r.Proven || !s.InRotation(r) {
		t.Errorf("healthy: %+v", r)
	}
}

func TestRenewSurvivesConcurrentChanges(t *testing.T) {
	draining := func(t *testing.T) *State {
		s := withSecondRevision(t)
		return mustApply(t, s, Renew{Row: actsRow(t, s, 1).Row(), Node: "n2", Build: 2, Deadline: 77})
	}
	setNode := func(t *testing.T, s *State, id string, status NodeStatus) *State {
		n, _ := s.Node(id)
		return mustApply(t, s, SetNodeStatus{ID: id, Seen: n.Index, Status: status})
	}
	t.Run("a newer spec", func(t *testing.T) {
		s := mustApply(t, draining(t), PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:3"}.WithDefaults()})
		s = mustApply(t, s, Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Phase: Stopped})
		if r := actsRow(t, s, 1); r.Build != 3 || r.Image != "acts:3" {
			t.Errorf("row = %+v, want build 3", r)
		}
	})
	t.Run("the next node dies", func(t *testing.T) {
		s := setNode(t, draining(t), "n2", NodeDead)
		s = mustApply(t, s, Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Phase: Stopped})
		if r := actsRow(t, s, 1); r.Node != "n1" || r.Desired != Running {
			t.Errorf("row = %+v, want it running on n1", r)
		}
	})
	t.Run("its node dies", func(t *testing.T) {
		s := setNode(t, draining(t), "n1", NodeDead)
		s = mustApply(t, s, Forget{Row: actsRow(t, s, 1).Row()})
		if r := actsRow(t, s, 1); r.Node != "n2" || r.Generation != 2 {
			t.Errorf("row = %+v, want generation 2 on n2", r)
		}
	})
	t.Run("its service is deleted", func(t *testing.T) {
		s := mustApply(t, draining(t), RemoveService{Name: "acts"})
		s = mustApply(t, s, Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Phase: Stopped})
		if _, exists := s.Container("acts", 1); exists {
			t.Error("the row was restarted")
		}
	})
	t.Run("it has already exited", func(t *testing.T) {
		s := withSecondRevision(t)
		s = mustApply(t, s, Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Phase: Stopped})
		s = mustApply(t, s, Renew{Row: actsRow(t, s, 1).Row(), Node: "n1", Build: 2})
		s = mustApply(t, s, Stop{Row: actsRow(t, s, 1).Row()})
		if r := actsRow(t, s, 1); r.Generation != 2 || r.Desired != Running || r.Build != 2 {
			t.Errorf("row = %+v, want generation 2 running build 2", r)
		}
	})
}

// This checks which changes create a revision, and which also create a build.
func TestRevisions(t *testing.T) {
	s := withSecondRevision(t)
	newest := actsService(t, s).Newest()
	if newest.Number != 2 || newest.Build != 2 || newest.By != "ann" || newest.Why != "release 2" || newest.Outcome != Rolling || newest.At != s.Stamp {
		t.Errorf("another image: %+v", newest)
	}
	routed := newest.Spec
	routed.Routes = []string{"/a"}
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, PutService{Spec: routed, Base: 1}); !errors.Is(err, ErrStale) {
		t.Errorf("a change based on an old revision: %v, want ErrStale", err)
	}
	s = mustApply(t, s, PutService{Spec: routed, Base: 2})
	if r := actsService(t, s).Newest(); r.Number != 3 || r.Build != 2 {
		t.Errorf("other routes: %+v", r)
	}
	if r := actsService(t, s).Revisions[1]; r.Outcome != Replaced || r.Ended == 0 {
		t.Errorf("superseded revision: %+v", r)
	}
	s = mustApply(t, s, PutService{Spec: routed, Restart: "x"})
	if r := actsService(t, s).Newest(); r.Number != 4 || r.Build != 4 {
		t.Errorf("restarted: %+v", r)
	}
	s = mustApply(t, s, RollBack{Service: "acts", Left: 4, To: 1, Failed: true, Reason: "it dies"})
	sv := actsService(t, s)
	if r := sv.Newest(); r.Number != 5 || r.Build != 1 || r.From != 1 || r.Spec.Image != "acts:1" || sv.Spec.Image != "acts:1" {
		t.Errorf("rolled back: %+v", r)
	}
	if r := sv.Revisions[3]; r.Outcome != Failed || r.Reason != "it dies" {
		t.Errorf("left: %+v", r)
	}
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, RollBack{Service: "acts", Left: 5, To: 9}); !errors.Is(err, ErrOutOfRange) {
		t.Errorf("rollback to an unknown revision: %v, want ErrOutOfRange", err)
	}
	s = mustApply(t, s, EndRollout{Service: "acts", Revision: 5, Outcome: Failed})
	s = mustApply(t, s, EndRollout{Service: "acts", Revision: 5, Outcome: Good})
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, EndRollout{Service: "acts", Revision: 5, Outcome: Failed}); !errors.Is(err, ErrStale) {
		t.Errorf("failing a good revision: %v, want ErrStale", err)
	}
	if good, ok := actsService(t, s).LastGood(); !ok || good.Number != 1 {
		t.Errorf("last good: %+v", good)
	}
}

// A different image under the same tag is a new build. An unresolved image is not.
func TestRebuiltImageIsNewBuild(t *testing.T) {
	s := twoNodeCluster(t)
	spec := actsService(t, s).Spec
	s = mustApply(t, s, PutService{Spec: spec, ImageID: "i1"})
	if r := actsService(t, s).Newest(); r.Number != 1 {
		t.Errorf("an ID where none was known: %+v", r)
	}
	spec.Env = map[string]string{"A": "1"}
	for _, c := range []struct {
		id            string
		number, build uint64
	}{{"i1", 2, 2}, {"", 2, 2}, {"i1", 2, 2}, {"i2", 3, 3}} {
		s = mustApply(t, s, PutService{Spec: spec, ImageID: c.id})
		if r := actsService(t, s).Newest(); r.Number != c.number || r.Build != c.build {
			t.Errorf("%q: %+v", c.id, r)
		}
	}
	spec.Routes = []string{"/a"}
	s = mustApply(t, s, PutService{Spec: spec})
	if r := actsService(t, s).Newest(); r.Build != 3 || r.ImageID != "i2" {
		t.Errorf("with an unresolved image: %+v, want build 3 and the previous ID", r)
	}
	s = mustApply(t, s, RollBack{Service: "acts", Left: 4, To: 2})
	s = mustApply(t, s, Place{Service: "acts", Number: 3, Node: "n1", Port: 8002})
	if r := actsRow(t, s, 3); r.ImageID != "i1" || r.Build != 2 {
		t.Errorf("back to %+v", r)
	}
}

// Two engines give the same image different IDs but the same fingerprint. An image that was unknown
// at the apply is recorded when a container starts.
func TestFingerprintIdentifiesImageAcrossEngines(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), SetLevel{Level: 4, Seen: 1 << 60})
	spec := actsService(t, s).Spec
	build := func(want uint64, id, fingerprint string) {
		t.Helper()
		s = mustApply(t, s, PutService{Spec: spec, ImageID: id, Fingerprint: fingerprint})
		if r := actsService(t, s).Newest(); r.Build != want {
			t.Errorf("%s, %s: build %d, want %d", id, fingerprint, r.Build, want)
		}
	}
	build(1, "", "") // no node has the image yet
	r := actsRow(t, s, 1)
	started := Observe{Node: r.Node, Service: "acts", Number: 1, Generation: r.Generation, Phase: Running, LocalAddr: "172.17.0.9:8000", ImageID: "i1", Fingerprint: "f1"}
	s = mustApply(t, s, started)
	if n := actsService(t, s).Newest(); n.ImageID != "i1" || n.Fingerprint != "f1" {
		t.Errorf("a container runs, and the revision is %+v", n)
	}
	build(1, "of the other engine", "f1")
	build(2, "i1", "f2")
	if old := actsService(t, s).Revisions[0]; old.Fingerprint != "f1" {
		t.Errorf("first revision = %+v, want fingerprint f1", old)
	}
}

// Revisions that are still running, and the last good one, are kept.
func TestRevisionsAreBounded(t *testing.T) {
	s := twoNodeCluster(t) // two rows of build 1
	s = mustApply(t, s, PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:2"}.WithDefaults()})
	s = mustApply(t, s, EndRollout{Service: "acts", Revision: 2, Outcome: Good})
	for i := range 30 {
		s = mustApply(t, s, PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:2", Env: map[string]string{"N": string(rune('a' + i))}}.WithDefaults()})
	}
	sv := actsService(t, s)
	if len(sv.Revisions) != MaxRevisions || sv.Revisions[0].Number != 1 || sv.Revisions[1].Number != 2 || sv.Newest().Number != 32 {
		t.Errorf("%d kept, from %d", len(sv.Revisions), sv.Revisions[0].Number)
	}
	if got := sv.SpecOf(actsRow(t, s, 1)); got.Image != "acts:1" {
		t.Errorf("row 1 is made from %s", got.Image)
	}
}

// A change to any field of a spec replaces the containers, unless the field is listed here.
func TestSameContainers(t *testing.T) {
	inPlace := []string{"Ready", "Pull", "PortBase", "Hosts", "Routes", "Scale", "Rollout", "Turn", "Uncounted", "ExposeInternal", "DebugHeaders", "StripPrefix", "Private", "PublicPort", "Ports", "Aliases", "SharedWith", "Nodes", "Project", "Headers", "Redirect", "Page", "Before", "BeforeTimeout", "TaskEntrypoint", "Jobs", "Restart", "DependsOn", "MaxBody", "Timeout", "Drain", "Grace", "Source"}
	inPlace = append(inPlace, "Compress", "Sticky", "Allow", "BasicAuth", "RateLimit", "Alert", "KeepAlive", "MaxInFlight")
	inPlace = append(inPlace, "Deny", "ClientAddress", "Buffer")
	base := samples()["05-put-service-level-7"].(PutService).Spec
	base.SecretEnv = samples()["05-put-service-secret"].(PutService).Spec.SecretEnv
	base.Command, base.SecretArgs = composeLevelSpec().Command, composeLevelSpec().SecretArgs
	base.Hosts = []string{"a.example"}
	base.Headers, base.Redirect, base.Page = map[string]string{"X-Frame-Options": "DENY"}, map[string]string{"/old": "/new"}, "<p>Soon"
	base.Before, base.BeforeTimeout = []string{"/acts", "migrate"}, 60e9
	base.Jobs = map[string]appspec.Job{"backup": {Schedule: "@daily", Command: []string{"backup"}}}
	base.Project, base.Mounts = "shop", []appspec.Mount{{Source: "/srv/www", Target: "/www"}}
	base.Separated.Services = map[string]string{"db": "shop-db"}
	base.Nodes = map[string]string{"disk": "ssd"}
	base.Private, base.Protocol, base.PublicPort = true, appspec.TCP, 5432
	base.Files = samples()["05-put-service-level-8"].(PutService).Spec.Files
	base.Hostname, base.Init, base.ShmSize, base.Ulimits, base.DefaultsLevel = "broker", new(false), "1g", map[string]appspec.Ulimit{"core": {}}, appspec.ContainerOptionsLevel
	base.RunOnce, base.Restart, base.DependsOn = true, appspec.RestartOnFailure, map[string]string{"db": appspec.ConditionHealthy}
	base.Bundles = composeLevelSpec().Bundles
	base = withCertificate(base, mailHost)
	base.Ready, base.Alert, base.EnvSet = &appspec.Probe{Path: "/primary"}, alertSpec().Alert, sampleEnvSet()
	base.KeepAlive, base.MaxInFlight = new(false), 8
	base.Deny, base.Buffer = sampleDenyRules(), new(false)
	base.TaskEntrypoint = []string{"/entry"}
	base.Networks, base.ClientAddress = networkSampleSpec.Networks, new(false)
	traffic := trafficLevelSpec()
	base.Compress, base.Sticky, base.Allow, base.BasicAuth, base.RateLimit = true, true, traffic.Allow, traffic.BasicAuth, traffic.RateLimit
	base.ExtraHosts, base.DNSSearch, base.GroupAdd = []string{"ldap:10.0.0.7"}, []string{"corp.example"}, []string{"video"}
	base.Sysctls, base.TmpfsOptions = map[string]string{"net.core.somaxconn": "1024"}, map[string]string{"/run": "exec"}
	base.TTY, base.StdinOpen, base.ImageTmp, base.AllowSetuid = true, true, true, true
	v := reflect.TypeOf(base)
	for i := range v.NumField() {
		changed := base
		name := v.Field(i).Name
		f := reflect.ValueOf(&changed).Elem().Field(i)
		f.SetZero()
		if name == "Health" {
			changed.Health = base.Health
			changed.Health.Failures = 9
			if !appspec.SameContainers(base, changed) {
				t.Error("changing health.failures replaces the containers")
			}
			changed.Health.Path = "/other"
		}
		if got, want := appspec.SameContainers(base, changed), slices.Contains(inPlace, name); got != want {
			t.Errorf("SameContainers without %s = %v, want %v", name, got, want)
		}
	}
}

// A drain survives the node's own updates.
func TestDrainNode(t *testing.T) {
	s := mustApply(t, twoNodeCluster(t), DrainNode{ID: "n1", Deadline: 99, By: "ann"})
	n, _ := s.Node("n1")
	if !n.Leaving() || n.Status != NodeAlive || lastEvent(s).Kind != "node-drained" {
		t.Errorf("drained: %+v, %+v", n, lastEvent(s))
	}
	n.DrainDeadline, n.Version = 0, "2"
	s = mustApply(t, s, PutNode{Node: n})
	if n, _ = s.Node("n1"); !n.Leaving() {
		t.Errorf("after PutNode: %+v, want it still drained", n)
	}
	left := mustApply(t, s, SetNodeStatus{ID: "n1", Seen: s.Applied, Status: NodeLeft})
	left = mustApply(t, left, PutNode{Node: n})
	if back, _ := left.Node("n1"); back.Leaving() {
		t.Errorf("after rejoining: %+v, want it not drained", back)
	}
	s = mustApply(t, s, DrainNode{ID: "n1"})
	if n, _ = s.Node("n1"); n.Leaving() || lastEvent(s).Kind != "node-undrained" {
		t.Errorf("undrained: %+v", n)
	}
}

func TestLeavingNodeStillLeavesAfterDying(t *testing.T) {
	s := twoNodeCluster(t)
	to := func(status NodeStatus, leaves bool) {
		t.Helper()
		s = mustApply(t, s, SetNodeStatus{ID: "n1", Seen: s.Applied, Status: status})
		if n, _ := s.Node("n1"); n.LeaveRequested() != leaves || n.Leaving() != leaves || n.DiedLeaving && n.Status != NodeDead {
			t.Errorf("%s, to leave %t: %+v", status, leaves, n)
		}
	}
	to(NodeDead, false)
	to(NodeAlive, false)
	to(NodeDraining, true)
	to(NodeDead, true)
	to(NodeDead, true) // repeated
	n, _ := s.Node("n1")
	n.DiedLeaving, n.Version = false, "2"
	s = mustApply(t, s, PutNode{Node: n})
	if n, _ := s.Node("n1"); !n.DiedLeaving {
		t.Errorf("after PutNode: %+v, want it still leaving", n)
	}
	to(NodeDraining, true)
	to(NodeDead, true)
	to(NodeLeft, false)
	s = mustApply(t, s, PutNode{Node: n})
	if n, _ := s.Node("n1"); n.Leaving() || n.Status != NodeAlive {
		t.Errorf("after rejoining: %+v, want it alive and not leaving", n)
	}
}

// A row that is being renewed always restarts with its number, unless its service is stopped or being
// deleted, or its container has finished.
func TestRowsAreNeverLost(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		log, states := drawLog(t)
		for i := 1; i < len(states); i++ {
			report, observed := log[i-1].cmd.(Observe)
			for _, was := range states[i-1].Containers {
				now, exists := states[i].Container(was.Service, was.Number)
				sv, _ := states[i-1].Service(was.Service)
				finished := observed && (sv.SpecOf(was).RunOnce || report.Completed && sv.SpecOf(was).MayComplete())
				if was.NextNode != "" && !sv.Removing && !sv.Stopped && !finished && !exists {
					t.Fatalf("%+v is gone", was)
				}
				if exists && now.Created == was.Created && now.Build != was.Build && (now.Generation != was.Generation+1 || now.Proven) {
					t.Fatalf("%+v came to another build as %+v", was, now)
				}
			}
		}
	})
}

func firstResponseSample() ReportResponses {
	return ReportResponses{Node: "n1", Service: "acts", Revision: 2, FirstResponse: FirstResponseAwaited}
}

func firstResponseSnapshot() *State {
	spec := appspec.Spec{Name: "web", Rollout: appspec.Rollout{MaxErrors: "5%"}}
	revision := Revision{Number: 2, Build: 2, Spec: spec, FirstResponse: FirstResponseAwaited, ResponseWaitFrom: 10_000}
	web := Service{Name: "web", Spec: spec, Revisions: []Revision{revision}}
	return &State{Level: ExplicitSettingsLevel, Applied: 9, Services: []Service{web}}
}

// awaitingUpdate returns a state in which revision 2 has kept a request waiting.
func awaitingUpdate(t *testing.T) *State {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: ExplicitSettingsLevel, Seen: s.Applied})

	spec := s.Services[0].Spec
	spec.Image = "acts:next"
	spec.Rollout.MaxErrors = "5%"
	s = mustApply(t, s, PutService{Spec: spec})

	return mustApply(t, s, firstResponseSample())
}

func TestFirstResponseOnlyMovesForward(t *testing.T) {
	s := awaitingUpdate(t)
	waitFrom := s.Services[0].Newest().ResponseWaitFrom

	for _, step := range []struct{ reported, want FirstResponse }{
		{FirstResponseAwaited, FirstResponseAwaited},
		{"", FirstResponseAwaited},
		{FirstResponseSeen, FirstResponseSeen},
		{FirstResponseAwaited, FirstResponseSeen},
	} {
		report := ReportResponses{Node: "n2", Service: "acts", Revision: 2, FirstResponse: step.reported}
		next, _, err := Apply(s, s.Applied+1, 1, s.Stamp+1000, report)
		if err != nil {
			t.Fatal(err)
		}

		s = next
		if r := s.Services[0].Newest(); r.FirstResponse != step.want || r.ResponseWaitFrom != waitFrom {
			t.Errorf("after %q: %q from %d, want %q from %d", step.reported, r.FirstResponse, r.ResponseWaitFrom,
				step.want, waitFrom)
		}
	}

	invalid := ReportResponses{Node: "n2", Service: "acts", Revision: 2, FirstResponse: "soon"}
	if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, invalid); !errors.Is(err, ErrOutOfRange) {
		t.Errorf("an unknown value: %v, want %v", err, ErrOutOfRange)
	}
}

func TestFirstResponseIsAwaitedWhileTheSameUpdateContinues(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*appspec.Spec)
		want   FirstResponse
	}{
		"a longer wait": {func(s *appspec.Spec) { s.Rollout.HealthyWithin *= 2 }, FirstResponseAwaited},
		"no limit":      {func(s *appspec.Spec) { s.Rollout.MaxErrors = "" }, ""},
		"another image": {func(s *appspec.Spec) { s.Image = "acts:fixed" }, ""},
	} {
		s := awaitingUpdate(t)
		spec := s.Services[0].Spec
		c.change(&spec)

		r := mustApply(t, s, PutService{Spec: spec}).Services[0].Newest()
		if r.Number != 3 || r.FirstResponse != c.want {
			t.Errorf("%s: revision %d has %q, want 3 with %q", name, r.Number, r.FirstResponse, c.want)
		}
	}
}

func TestResponseReportsAreCountedOnce(t *testing.T) {
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: TrafficLevel, Seen: s.Applied})
	spec := s.Services[0].Spec
	spec.Image = "acts:next"
	s = mustApply(t, s, PutService{Spec: spec})
	one := comparisonOf(1, 10, 0, 90)
	two := one.Add(one)
	for _, r := range []ResponseReport{
		{Node: "n2", Total: one}, {Node: "n1", Total: one}, {Node: "n1", Total: two}, {Node: "n1", Total: two},
		{Node: "n1", Total: one},
	} {
		s = mustApply(t, s, totalReport(r.Node, "acts", 2, r.Total))
	}
	sum, otherSettings, otherImage := two.Add(one), spec, spec
	otherSettings.Rollout.MaxErrors, otherImage.Image = "5%", "acts:fixed"
	for name, c := range map[string]struct {
		end    Command
		newest Comparison
	}{
		"finished":       {EndRollout{Service: "acts", Revision: 2, Outcome: Good}, sum},
		"rolled back":    {RollBack{Service: "acts", Left: 2, To: 1, Failed: true}, Comparison{}},
		"other settings": {PutService{Spec: otherSettings}, sum},
		"other image":    {PutService{Spec: otherImage}, Comparison{}},
	} {
		ended := mustApply(t, s, c.end)
		if sv := ended.Services[0]; sv.Revisions[1].Responses != sum || sv.Newest().Responses != c.newest || sv.ResponseReports != nil {
			t.Errorf("%s: service = %+v, want %+v in revision 2, %+v in the newest, and no reports", name, sv, sum, c.newest)
		}
		if _, _, err := Apply(ended, ended.Applied+1, 1, s.Stamp, totalReport("n2", "acts", 2, two)); !errors.Is(err, ErrStale) {
			t.Errorf("%s: late report: %v, want %v", name, err, ErrStale)
		}
	}
	for c, want := range map[ReportResponses]error{
		totalReport("n9", "acts", 2, one):                          ErrNoSuchNode,
		totalReport("n1", "none", 2, one):                          ErrNoSuchService,
		totalReport("n1", "acts", 2, comparisonOf(51, 50, 0, 50)):  ErrOutOfRange,
		totalReport("n1", "acts", 2, comparisonOf(0, 1<<60, 0, 1)): ErrOutOfRange,
		totalReport("n1", "acts", 2, Comparison{Excess: -1 << 63}): ErrOutOfRange,
	} {
		if _, _, err := Apply(s, s.Applied+1, 1, s.Stamp, c); !errors.Is(err, want) {
			t.Errorf("%+v: %v, want %v", c, err, want)
		}
	}
}

func totalReport(node, service string, revision uint64, total Comparison) ReportResponses {
	return ReportResponses{Node: node, Service: service, Revision: revision, Total: total}
}

func comparisonOf(failures, requests, oldFailures, oldRequests int64) Comparison {
	return CompareWindow(ResponseCounts{Requests: requests, Failures: failures}, ResponseCounts{Requests: oldRequests, Failures: oldFailures})
}

func TestComparisonVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		responses       Comparison
		limit           appspec.Percent
		exceeds, tooFew bool
	}{
		"above the limit":         {comparisonOf(14, 200, 0, 1800), "5%", true, false},
		"at the limit":            {comparisonOf(14, 200, 0, 1800), "7%", false, false},
		"no limit":                {comparisonOf(200, 200, 0, 1800), "", false, false},
		"zero and a small excess": {comparisonOf(50, 50000, 0, 50000), "0%", true, false},
		"zero and one failure":    {comparisonOf(1, 200, 0, 200), "0%", false, true},
		"zero and no failure":     {comparisonOf(0, 200, 0, 200), "0%", false, false},
		"few requests":            {comparisonOf(19, 19, 0, 1800), "5%", false, true},
		"no old version":          {comparisonOf(500, 500, 0, 0), "5%", false, true},
		"better than before":      {comparisonOf(100, 500, 400, 500), "5%", false, false},
		"worse than a bad one":    {comparisonOf(400, 500, 250, 500), "5%", true, false},
		"a late outage of both":   {comparisonOf(0, 100, 0, 900).Add(comparisonOf(900, 900, 100, 100)), "0%", false, false},
	} {
		if exceeds, tooFew := c.responses.Exceeds(c.limit), c.responses.TooFew(c.limit); exceeds != c.exceeds || tooFew != c.tooFew {
			t.Errorf("%s: Exceeds = %v and TooFew = %v, want %v and %v", name, exceeds, tooFew, c.exceeds, c.tooFew)
		}
	}
}

// simulateRollout reports whether an update is rolled back. In 60 windows, the new version's share
// of the traffic grows from 10% to 90%, and the verdict is evaluated after each.
func simulateRollout(rng *rand.Rand, perWindow int, limit appspec.Percent, excess float64, errorRate func(window int) float64) bool {
	var total Comparison
	for window := range 60 {
		var updated, old ResponseCounts
		for range perWindow {
			version, rate := &old, errorRate(window)
			if rng.Float64() < 0.1+0.8*float64(window)/59 {
				version, rate = &updated, rate+excess
			}
			if version.Requests++; rng.Float64() < rate {
				version.Failures++
			}
		}
		if total = total.Add(CompareWindow(updated, old)); total.Exceeds(limit) {
			return true
		}
	}
	return false
}

func TestSimulatedRollouts(t *testing.T) {
	const runs = 1000
	constant := func(rate float64) func(int) float64 { return func(int) float64 { return rate } }
	for _, c := range []struct {
		name      string
		limit     appspec.Percent
		excess    float64
		errorRate func(int) float64
		min, max  int // rollbacks, with 50 requests in a window
	}{
		{"both fail 1%", "0%", 0, constant(0.01), 0, 0},
		{"both fail 10%", "0%", 0, constant(0.1), 0, 0},
		{"both fail 50%", "0%", 0, constant(0.5), 0, 0},
		{"both fail 80% in the last third", "0%", 0, func(window int) float64 { return 0.8 * float64(window/40) }, 0, 0},
		{"new fails 2%", "5%", 0.02, constant(0), 0, 10},
		{"new fails 10%", "5%", 0.1, constant(0), runs, runs},
		{"new fails 100%", "5%", 1, constant(0), runs, runs},
	} {
		for _, perWindow := range []int{3, 50} {
			rng, rollbacks := rand.New(rand.NewPCG(1, 2)), 0
			for range runs {
				if simulateRollout(rng, perWindow, c.limit, c.excess, c.errorRate) {
					rollbacks++
				}
			}
			t.Logf("%s, %d requests in a window: %d of %d rolled back", c.name, perWindow, rollbacks, runs)
			if rollbacks > c.max || perWindow == 50 && rollbacks < c.min {
				t.Errorf("%s: %d rollbacks, want %d to %d", c.name, rollbacks, c.min, c.max)
			}
		}
	}
}
