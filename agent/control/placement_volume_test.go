package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// volumeModel runs the leader's plans against model nodes with disks. A directory is modeled as its
// number of writes, and each running container writes once per step.
type volumeModel struct {
	t       rapid.TB
	s       *fsm.State
	now     int64
	shared  bool                // nodes a and b have one volume directory
	disks   map[nodeService]int // by location and key
	written map[string]int      // acknowledged writes, by key
	lagging func() bool         // a node or a plan misses this step
}

var dataNodes = []string{"a", "b", "c"}

func newVolumeModel(t rapid.TB, shared bool, specs ...appspec.Spec) *volumeModel {
	w := &volumeModel{t: t, s: &fsm.State{}, now: 1e12, shared: shared, disks: map[nodeService]int{}, written: map[string]int{}, lagging: func() bool { return false }}
	w.tryApply(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
	for _, id := range dataNodes {
		w.tryApply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: id, APIAddr: "api-" + id, RaftAddr: "raft-" + id}})
	}
	w.tryApply(fsm.ShareVolumes{Node: "a", With: "b", Shared: shared})
	for _, spec := range specs {
		w.tryApply(fsm.PutService{Spec: spec})
	}
	return w
}

// lowerLevel makes a new cluster one of an earlier release.
func (m *volumeModel) lowerLevel(level int) {
	m.s.Level = level
	for i := range m.s.Nodes {
		m.s.Nodes[i].Joined = 0
	}
}

func dataSpec(name, scope string, containers int, volumes ...string) appspec.Spec {
	s := appspec.Spec{Name: name, Image: "x", Protocol: appspec.TCP,
		Scale: appspec.Scale{Min: containers, Max: containers}}
	for _, v := range volumes {
		s.Volumes = append(s.Volumes, appspec.Volume{Name: v, Target: "/" + v, Scope: scope})
	}
	return s.WithDefaults()
}

// tryApply applies a command and reports whether it was accepted.
func (m *volumeModel) tryApply(c fsm.Command) bool {
	next, _, err := fsm.Apply(m.s, m.s.Applied+1, 1, m.now, c)
	if broken := checkSince(m.s, next); broken != nil {
		m.t.Fatalf("%T %+v: %v", c, c, broken)
	}
	m.s = next
	return err == nil
}

// checkSince checks the invariants of next. It leaves out the event log if that is still the one of a state that
// has been checked, because a long log takes most of the time.
func checkSince(checked, next *fsm.State) error {
	s := *next
	if n := len(s.Events); n > 0 && n == len(checked.Events) && &s.Events[0] == &checked.Events[0] {
		s.Events = nil
	}
	return fsm.Check(&s)
}

func (m *volumeModel) dir(node, key string) nodeService {
	if m.shared && node == "b" {
		node = "a"
	}
	return nodeService{node, key}
}

func (m *volumeModel) isUp(id string) bool {
	n, _ := m.s.Node(id)
	return !isDown(n.Status)
}

func (m *volumeModel) setStatus(id string, status fsm.NodeStatus) {
	m.tryApply(fsm.SetNodeStatus{ID: id, Seen: m.s.Applied, Status: status})
}

// step simulates one second.
func (m *volumeModel) step() {
	m.now += 1000
	m.runNodes()
	m.write()
	observations, reports := map[rowKey]health.History{}, map[string]Report{}
	for _, row := range m.s.Containers {
		observations[rowKeyOf(row)] = health.History{Verdict: passIf(m.isUp(row.Node)), WasHealthy: true, Failures: 3}
	}
	for _, id := range dataNodes {
		reports[id] = Report{Serving: m.s.Applied}
	}
	for _, plan := range []func() []Action{
		func() []Action { return planHealth(m.s, observations, m.now, 0) },
		func() []Action { return planScale(m.s, m.now) },
		func() []Action { return planRollout(m.s, m.now) },
		func() []Action { return planRows(m.s, m.now) },
		func() []Action { return planTasks(m.s, m.now) },
		func() []Action { return planDrain(m.s, reports, m.now) },
		func() []Action { return planMoves(m.s, m.now) },
	} {
		if !m.lagging() {
			for _, a := range plan() {
				m.tryApply(a.Command)
			}
		}
	}
}

func (m *volumeModel) runNodes() {
	for _, row := range m.s.Containers {
		phase := fsm.Running
		if row.Desired == fsm.Stopped {
			phase = fsm.Stopped
		}
		if m.isUp(row.Node) && !m.lagging() {
			m.tryApply(fsm.Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Phase: phase})
		}
	}
	for _, sv := range m.s.Services {
		if task := sv.Task; task.Phase == fsm.Running && m.isUp(task.Node) && !m.lagging() {
			if task.Build == sv.Newest().Build { // a node kills any other
				m.mount(sv.Name+" before", task.Node, m.s.VolumesOf(sv.Spec, 0))
			}
			m.tryApply(fsm.EndTask{Service: sv.Name, Build: task.Build, Attempt: task.Attempt, Node: task.Node, Good: true})
		}
	}
	for _, r := range m.s.Volumes {
		records := m.s.MoveOf(r.Move.ID)
		if len(records) == 0 || !m.isUp(r.Node) || !m.isUp(r.Move.To) || m.lagging() {
			continue
		}
		m.tryApply(fsm.ReportMove{ID: r.Move.ID, Node: r.Move.To, Copied: true})
		finish := fsm.FinishMove{ID: r.Move.ID, Node: r.Move.To}
		for _, member := range records {
			finish.Copied = append(finish.Copied, member.Key)
		}
		if m.tryApply(finish) {
			for _, member := range records {
				m.disks[m.dir(r.Move.To, member.Key)] = m.disks[m.dir(member.Node, member.Key)]
			}
		}
	}
}

// write makes every running container check its data and append to it. Containers on a dead node
// keep running.
func (m *volumeModel) write() {
	writers := map[nodeService]int{} // by service and key
	for _, row := range m.s.Containers {
		if row.Observed != fsm.Running {
			continue
		}
		records := m.s.RowVolumes(row)
		m.mount(fmt.Sprintf("%s/%d", row.Service, row.Number), row.Node, records)
		sv, _ := m.s.Service(row.Service)
		for _, r := range records {
			at := nodeService{row.Service, r.Key}
			if writers[at]++; writers[at] > 1 && sv.Spec.Scale.Max == 1 {
				m.t.Fatalf("two writers on %s\n%s", r.Key, m.dump())
			}
		}
	}
}

func (m *volumeModel) mount(who, node string, records []fsm.VolumeRecord) {
	for _, r := range records {
		dir := m.dir(node, r.Key)
		if m.disks[dir] != m.written[r.Key] {
			m.t.Fatalf("%s on %s sees %d of %d writes to %s\n%s", who, node, m.disks[dir], m.written[r.Key], r.Key, m.dump())
		}
		m.disks[dir]++
		m.written[r.Key]++
	}
}

func (m *volumeModel) dump() string {
	var text strings.Builder
	for _, e := range m.s.Events[max(0, len(m.s.Events)-30):] {
		fmt.Fprintf(&text, "%d %s %s/%d %s: %s\n", e.Index, e.Kind, e.Service, e.Number, e.Node, e.Reason)
	}
	return fmt.Sprintf("%srows %+v\nvolumes %+v\nnext %+v", &text, m.s.Containers, m.s.Volumes, Upcoming(m.s, m.now, nil))
}

// settled reports whether each service runs its newest build and nothing is on a drained node.
func (m *volumeModel) settled() bool {
	for _, sv := range m.s.Services {
		rows := m.s.Rows(sv.Name)
		if len(rows) != sv.Spec.Scale.Min || countHealthy(rows) != len(rows) || slices.ContainsFunc(rows, func(r fsm.Container) bool { return r.Build != sv.Newest().Build }) {
			return false
		}
	}
	return !slices.ContainsFunc(m.s.Volumes, fsm.VolumeRecord.Moving) && !slices.ContainsFunc(m.s.Nodes, func(n fsm.Node) bool {
		return n.Leaving() && len(m.s.RowsOn(n.ID))+len(volumesOwnedBy(m.s, n.ID)) > 0
	})
}

func (m *volumeModel) runUntil(what string, ok func() bool) {
	m.t.Helper()
	for i := 0; !ok(); i++ {
		if i == 5000 { // longer than the last wait between two moves
			m.t.Fatalf("timed out waiting for: %s\n%s", what, m.dump())
		}
		m.step()
	}
}

func (m *volumeModel) run(seconds int) {
	for range seconds {
		m.step()
	}
}

func (m *volumeModel) drain(id string, abandon bool) {
	m.tryApply(fsm.DrainNode{ID: id, Deadline: m.now + 1, AbandonData: abandon})
}

func (m *volumeModel) upcomingContains(text string) bool {
	return slices.ContainsFunc(Upcoming(m.s, m.now, nil), func(p Pending) bool { return strings.Contains(p.Reason, text) })
}

// randomEvent performs one random operator action or fault.
func (m *volumeModel) randomEvent(t *rapid.T, specs []appspec.Spec) {
	spec, node := specs[rapid.IntRange(0, len(specs)-1).Draw(t, "service")], rapid.SampledFrom(dataNodes).Draw(t, "node")
	switch rapid.SampledFrom([]string{"update", "delete", "stop", "start", "drain", "undrain", "die",
		"return", "crash", "move", "abort"}).Draw(t, "what") {
	case "update":
		spec.Image = fmt.Sprint("x", m.s.Applied)
		m.tryApply(fsm.PutService{Spec: spec})
	case "delete":
		m.tryApply(fsm.RemoveService{Name: spec.Name})
	case "stop":
		m.tryApply(fsm.StopService{Service: spec.Name, Stopped: true})
	case "start":
		m.tryApply(fsm.StopService{Service: spec.Name})
	case "drain":
		m.drain(node, false)
	case "undrain":
		m.tryApply(fsm.DrainNode{ID: node})
	case "die":
		m.setStatus(node, fsm.NodeDead)
	case "return":
		m.setStatus(node, fsm.NodeAlive)
	case "crash":
		for _, row := range m.s.RowsOn(node) {
			m.tryApply(fsm.Observe{Node: node, Service: row.Service, Number: row.Number, Generation: row.Generation, Phase: fsm.Stopped})
		}
	case "move":
		m.tryApply(fsm.MoveVolume{Key: spec.Volumes[0].Key(1), Seen: m.s.Applied, To: node})
	case "abort":
		r, _ := m.s.Volume(spec.Volumes[0].Key(1))
		m.tryApply(fsm.AbortMove{ID: r.Move.ID, Reason: "the copy failed"})
	}
}

// Containers see all earlier writes across any operator actions and node faults. When the faults
// end, every service runs again and a drained node becomes empty.
func TestContainersAlwaysSeeTheirData(t *testing.T) {
	migrating := dataSpec("db", appspec.ScopeCluster, 1, "db")
	migrating.Before = []string{"migrate"}
	etcd := dataSpec("etcd", appspec.ScopeReplica, 3, "etcd")
	etcd.Scale.PerNode = 3 // so that a drain moves them
	all := []appspec.Spec{
		migrating, dataSpec("implied", "", 1, "logs"), dataSpec("backup", appspec.ScopeCluster, 1, "db", "logs"),
		dataSpec("web", appspec.ScopeCluster, 2, "uploads"), etcd,
	}
	rapid.Check(t, func(t *rapid.T) {
		var specs []appspec.Spec
		for _, i := range rapid.SliceOfNDistinct(rapid.IntRange(0, len(all)-1), 1, 4, rapid.ID).Draw(t, "services") {
			specs = append(specs, all[i])
		}
		w := newVolumeModel(t, rapid.Bool().Draw(t, "shared"), specs[:(len(specs)+1)/2]...)
		w.lagging = func() bool { return rapid.IntRange(0, 5).Draw(t, "lags") == 5 }
		for range rapid.IntRange(5, 30).Draw(t, "events") {
			w.run(rapid.IntRange(0, 5).Draw(t, "seconds"))
			w.randomEvent(t, specs)
		}
		w.lagging = func() bool { return false }
		for _, id := range dataNodes {
			w.setStatus(id, fsm.NodeAlive)
			w.tryApply(fsm.DrainNode{ID: id})
		}
		for _, spec := range specs {
			w.tryApply(fsm.PutService{Spec: spec, Restart: "again"})
			w.tryApply(fsm.StopService{Service: spec.Name})
		}
		w.drain(rapid.SampledFrom(dataNodes).Draw(t, "drained"), false)
		w.runUntil("every service runs", w.settled)
	})
}

func TestSingleWriterUpdateDoesNotWaitForConnections(t *testing.T) {
	spec := dataSpec("db", appspec.ScopeCluster, 1, "db")
	w := newVolumeModel(t, false, spec)
	w.runUntil("it runs", w.settled)
	spec.Image = "y"
	w.tryApply(fsm.PutService{Spec: spec})
	plan := planRows(w.s, w.now)
	if renew, ok := plan[0].Command.(fsm.Renew); len(plan) != 1 || !ok || renew.Deadline != w.now {
		t.Errorf("plan = %+v, want one Renew whose drain ends at once", plan)
	}
}

func TestDrainKeepsContainerWhoseDataCannotMove(t *testing.T) {
	spec := dataSpec("db", "", 1, "db")
	spec.Scale.Max = 10
	w := newVolumeModel(t, false, spec)
	w.runUntil("it runs", w.settled)
	row := w.s.Containers[0]
	w.drain(row.Node, false)
	w.tryApply(fsm.Observe{Node: row.Node, Service: "db", Number: 1, Generation: row.Generation, Phase: fsm.Stopped})
	w.run(60)
	if rows := w.s.Containers; len(rows) != 1 || rows[0].Node != row.Node || !rows[0].Status || !w.upcomingContains("--abandon-data") {
		t.Fatalf("want it restarted in place, and status to say why\n%s", w.dump())
	}
	w.drain(row.Node, true)
	w.runUntil("the node is empty", w.settled)
}

func TestNodeLeavesOnlyAfterItsUnusedVolumes(t *testing.T) {
	w := newVolumeModel(t, false, dataSpec("db", appspec.ScopeCluster, 1, "db"))
	w.runUntil("it runs", w.settled)
	owner := w.s.Volumes[0].Node
	w.tryApply(fsm.RemoveService{Name: "db"})
	w.runUntil("it is deleted", func() bool { return len(w.s.Services) == 0 })
	w.setStatus(owner, fsm.NodeDraining)
	leaves := func() bool {
		return slices.ContainsFunc(planVoters(w.s, nil, nil, Config{Now: func() int64 { return w.now }}), func(c membershipChange) bool { return c.kind == markLeft })
	}
	if leaves() {
		t.Fatal("the node leaves with the volume")
	}
	w.runUntil("the node may leave", leaves)
	if r := w.s.Volumes[0]; w.disks[w.dir(r.Node, "db")] != w.written["db"] || r.Node == owner {
		t.Errorf("volume = %+v, want it on another node with its data", r)
	}
}

func TestLostVolumeStartsEmptyOnlyWhenAbandoned(t *testing.T) {
	w := newVolumeModel(t, false, dataSpec("db", appspec.ScopeCluster, 1, "db"))
	w.runUntil("it runs", w.settled)
	w.setStatus("a", fsm.NodeDead)
	w.now += 2 * reapAfter.Milliseconds()
	w.run(10)
	w.setStatus("a", fsm.NodeLeft)
	w.run(10)
	if rows := w.s.Containers; len(rows) != 1 || rows[0].Node != "a" || !w.upcomingContains("volume move db NODE --abandon-data") {
		t.Fatalf("want it to wait on a, and status to say why\n%s", w.dump())
	}
	w.tryApply(fsm.MoveVolume{Key: "db", Seen: w.s.Applied, To: "c", Abandon: true})
	for _, a := range planHealth(w.s, nil, w.now, 0) {
		w.tryApply(a.Command)
	}
	if row := w.s.Containers[0]; row.Node != "c" {
		t.Errorf("row = %+v, want it on c", row)
	}
}

func TestContainersSpreadAgainAfterUndrain(t *testing.T) {
	for scope, shared := range map[string]bool{appspec.ScopeNode: false, appspec.ScopeCluster: true} {
		w := newVolumeModel(t, shared, dataSpec("web", scope, 6, "cache"))
		w.runUntil("it runs", w.settled)
		w.drain("b", false)
		w.runUntil("b is empty", w.settled)
		w.tryApply(fsm.DrainNode{ID: "b"})
		w.runUntil(scope+": b has its share", func() bool { return len(w.s.RowsOn("b")) >= 2 && w.settled() })
	}
}

func TestRenamedServiceWaitsForItsPredecessor(t *testing.T) {
	w := newVolumeModel(t, false, dataSpec("db", appspec.ScopeCluster, 1, "db"))
	w.runUntil("it runs", w.settled)
	w.tryApply(fsm.RemoveService{Name: "db"})
	w.tryApply(fsm.PutService{Spec: dataSpec("postgres", appspec.ScopeCluster, 1, "db")})
	w.runUntil("the new one runs", func() bool {
		if len(w.s.Containers) > 1 {
			t.Fatalf("two containers\n%s", w.dump())
		}
		return countHealthy(w.s.Rows("postgres")) == 1
	})
}

func TestRenamedServiceWaitsWhateverItsScaleAndScope(t *testing.T) {
	unscoped := func(name string) appspec.Spec {
		spec := dataSpec(name, "", 2, "db")
		spec.Volumes[0].IfLost = appspec.IfLostWait
		return spec
	}
	for name, specs := range map[string][2]appspec.Spec{
		"more containers": {dataSpec("db", appspec.ScopeCluster, 1, "db"),
			dataSpec("postgres", appspec.ScopeCluster, 2, "db")},
		"replicas": {dataSpec("db", appspec.ScopeReplica, 2, "db"),
			dataSpec("postgres", appspec.ScopeReplica, 2, "db")},
		"no scope": {unscoped("db"), unscoped("postgres")},
	} {
		w := newVolumeModel(t, false, specs[0])
		w.runUntil("it runs", w.settled)
		w.tryApply(fsm.RemoveService{Name: "db"})
		w.tryApply(fsm.PutService{Spec: specs[1]})
		w.runUntil(name+": the new one runs", func() bool {
			if len(w.s.Rows("db")) > 0 && len(w.s.Rows("postgres")) > 0 {
				t.Errorf("%s: both services have containers", name)
			}
			return countHealthy(w.s.Rows("postgres")) == 2
		})
	}
}

func TestRenamedServiceWaitsForItsPredecessorsJob(t *testing.T) {
	m := newJobModel(t, dataSpec("shop", appspec.ScopeCluster, 1, "data"), "* * * * *", 0)
	m.result = ""
	m.wantStarts(time.Minute, "01T12:01")
	m.tryApply(fsm.RemoveService{Name: "shop"})
	m.tryApply(fsm.PutService{Spec: dataSpec("store", appspec.ScopeCluster, 1, "data")})
	m.volumeModel.run(120)
	if len(m.s.Containers) > 0 {
		t.Fatalf("want no container while the job writes to the volume\n%s", m.dump())
	}
	m.result = fsm.JobCanceled
	m.pass()
	m.runUntil("the new one runs", func() bool { return countHealthy(m.s.Rows("store")) == 1 })
}

// releasedSpec is what an earlier release stored for a spec file with a volume and no scale
// section.
func releasedSpec(name string) appspec.Spec {
	spec := dataSpec(name, "", 1, "data")
	spec.Scale.Max = 10
	return spec
}

func (m *volumeModel) reportData(nodes ...string) {
	for _, id := range dataNodes {
		report := fsm.ReportVolumes{Node: id, Seen: m.s.Applied}
		if slices.Contains(nodes, id) {
			report.Directories = []fsm.FoundDirectory{{Key: "data"}}
		}
		m.tryApply(report)
	}
}

func TestServiceWithoutScopeReturnsToItsData(t *testing.T) {
	for name, c := range map[string]struct {
		away, back fsm.Command
		dataOn     []string
	}{
		"stop, with an old directory elsewhere": {fsm.StopService{Service: "db", Stopped: true}, fsm.StopService{Service: "db"}, []string{"a", "b"}},
		"delete":                                {fsm.RemoveService{Name: "db"}, fsm.PutService{Spec: releasedSpec("db")}, []string{"b"}},
	} {
		w := newVolumeModel(t, false, dataSpec("app", "", 1), releasedSpec("db"))
		w.runUntil("both run", func() bool { return w.settled() && w.s.Rows("db")[0].Node == "b" })
		w.reportData(c.dataOn...)
		w.tryApply(fsm.RemoveService{Name: "app"}) // so that another node is the emptiest
		w.tryApply(c.away)
		w.run(5)
		w.setStatus("b", fsm.NodeDead)
		w.tryApply(c.back)
		if w.run(5); len(w.s.Containers) > 0 || !w.upcomingContains("node b is down and has the data") {
			t.Fatalf("%s: want it to wait for b, and status to say why\n%s", name, w.dump())
		}
		w.setStatus("b", fsm.NodeAlive)
		if w.runUntil("it runs again", w.settled); w.s.Containers[0].Node != "b" {
			t.Errorf("%s: it runs on %s, want b", name, w.s.Containers[0].Node)
		}
	}
}

func TestStoppedServiceKeepsItsOwnDirectory(t *testing.T) {
	w := newVolumeModel(t, false)
	w.lowerLevel(fsm.VolumeLevel - 1)
	w.tryApply(fsm.PutService{Spec: dataSpec("one", "", 1, "data")})
	w.tryApply(fsm.PutService{Spec: dataSpec("two", "", 1, "data")})
	w.runUntil("both run", w.settled)
	w.tryApply(fsm.SetLevel{Level: fsm.VolumeLevel, Seen: w.s.Applied})
	w.reportData("a", "b")
	w.tryApply(fsm.StopService{Service: "two", Stopped: true})
	w.run(5)
	w.reportData("a", "b")
	if n, _ := w.s.Node("b"); !nodeInUse(w.s, n) {
		t.Error("node b may leave with the data of the stopped service")
	}
	w.tryApply(fsm.StopService{Service: "two"})
	if w.runUntil("both run again", w.settled); w.s.Rows("two")[0].Node != "b" || len(w.s.Volumes) > 0 {
		t.Errorf("want each service on its own directory\n%s", w.dump())
	}
}

func TestDrainOfAllDataNodesKeepsContainersInPlace(t *testing.T) {
	w := newVolumeModel(t, false, dataSpec("db", "", 2, "data"))
	w.runUntil("it runs", w.settled)
	w.drain("a", false)
	w.drain("b", false)
	if w.run(60); len(w.s.RowsOn("c")) > 0 {
		t.Errorf("want the containers kept in place\n%s", w.dump())
	}
}

func TestStalledMoveTargetDoesNotKeepServiceDown(t *testing.T) {
	w := newVolumeModel(t, false, dataSpec("db", appspec.ScopeCluster, 1, "db"))
	w.runUntil("it runs", w.settled)
	w.tryApply(fsm.MoveVolume{Key: "db", Seen: w.s.Applied, To: "b"})
	id := w.s.Volumes[0].Move.ID
	w.tryApply(fsm.ReportMove{ID: id, Node: "b", Copied: true})
	w.tryApply(fsm.FreezeMove{ID: id})
	w.tryApply(fsm.Observe{Node: "a", Service: "db", Number: 1, Generation: 1, Phase: fsm.Stopped})
	for range 5 {
		w.now += finalStallTimeout.Milliseconds() / 2
		if plan := planMoves(w.s, w.now); len(plan) > 0 {
			t.Fatalf("plan = %+v, want none while the target reports progress", plan)
		}
		w.tryApply(fsm.ReportMove{ID: id, Node: "b", Bytes: w.now})
	}
	abortPlan := planMoves(w.s, w.now+finalStallTimeout.Milliseconds())
	if len(abortPlan) != 1 {
		t.Fatalf("plan = %+v, want an abort", abortPlan)
	}
	frozen := w.s
	for _, end := range []fsm.Command{abortPlan[0].Command, fsm.MoveVolume{Key: "db", To: "a"}} {
		w.s = frozen
		if w.tryApply(end); w.s.Containers[0].Desired != fsm.Running || w.s.Containers[0].Node != "a" {
			t.Errorf("after %T: row = %+v, want it to start again on a", end, w.s.Containers[0])
		}
	}
}

func TestStoppedServicePrefersItsFormerNode(t *testing.T) {
	w := newVolumeModel(t, false, dataSpec("app", "", 1), dataSpec("web", "", 1))
	w.runUntil("both run", func() bool { return w.settled() && w.s.Rows("web")[0].Node == "b" })
	w.tryApply(fsm.RemoveService{Name: "app"})
	for _, want := range []string{"b", "a"} {
		w.tryApply(fsm.StopService{Service: "web", Stopped: true})
		w.run(5)
		w.tryApply(fsm.StopService{Service: "web"})
		if w.runUntil("it runs again", w.settled); w.s.Containers[0].Node != want {
			t.Errorf("it runs on %s, want %s", w.s.Containers[0].Node, want)
		}
		w.tryApply(fsm.StopService{Service: "web", Stopped: true})
		w.run(5)
		w.setStatus("b", fsm.NodeDead)
	}
}
