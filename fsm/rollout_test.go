package fsm

import (
	"errors"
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
	inPlace := []string{"Ready", "Pull", "PortBase", "Hosts", "Routes", "Scale", "Rollout", "Turn", "Uncounted", "ExposeInternal", "DebugHeaders", "StripPrefix", "Private", "PublicPort", "Ports", "Aliases", "SharedWith", "Nodes", "Project", "Headers", "Redirect", "Page", "Before", "BeforeTimeout", "Jobs", "Restart", "DependsOn", "MaxBody", "Timeout", "Drain", "Grace", "Source"}
	inPlace = append(inPlace, "Compress", "Sticky", "Allow", "BasicAuth", "RateLimit", "Alert", "KeepAlive", "MaxInFlight")
	inPlace = append(inPlace, "Deny")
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
	base.Ready, base.Alert, base.EnvSet = &appspec.Probe{Path: "/primary"}, alertSpec().Alert, sampleEnvSet()
	base.KeepAlive, base.MaxInFlight = new(false), 8
	base.Deny = sampleDenyRules()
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
