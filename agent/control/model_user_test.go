package control

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	modelProject   = "shop"
	backupInterval = time.Minute
	longJobTime    = 100 * time.Second
)

func isBadImage(image string) bool { return !strings.HasPrefix(image, "good") }

// request sends a user's commands. They are on their way until the next wait, so that the requests of
// consecutive steps are based on the same state.
func (m *clusterModel) request(commands ...fsm.Command) {
	m.pending = append(m.pending, &proposal{source: userSource, commands: commands, due: m.now})
}

func clusterName(project, nameInFile string) string { return fsm.SeparatedName(project, nameInFile, 0) }

// newSpec returns a new version of one of the project's services.
func (m *clusterModel) newSpec(project, service string, options []string) appspec.Spec {
	has := func(option string) bool { return slices.Contains(options, option) }
	s := appspec.Spec{Name: clusterName(project, service), Project: project, Image: "good", Protocol: appspec.TCP, Scale: appspec.Scale{Min: 1, Max: 1},
		Separated: appspec.Separated{Services: map[string]string{service: clusterName(project, service)}}}
	mount := func(name, scope string, backup bool) {
		if has("renamed") {
			name += "-new"
		}
		v := appspec.Volume{Name: clusterName(project, name), Target: "/" + name, Scope: scope}
		if backup && !has("no-backup") {
			v = withBackup(v, has)
		}
		s.Volumes, s.Separated = append(s.Volumes, v), s.Separated.With(appspec.Separated{Volumes: map[string]string{name: v.Name}})
	}
	switch service {
	case "web":
		s.Protocol, s.Hosts = "", []string{"shop.example"}
		if !has("single") {
			s.Scale = appspec.Scale{Min: 2, Max: 4, Window: appspec.Duration(20 * time.Second), Cooldown: appspec.Duration(20 * time.Second)}
		}
	case "db":
		mount("db", appspec.ScopeCluster, true)
		if has("two-volumes") {
			mount("wal", appspec.ScopeCluster, true)
		}
	case "worker": // ties two volumes together
		mount("db", appspec.ScopeCluster, false)
		mount("files", appspec.ScopeCluster, false)
	case "files":
		s.Scale = appspec.Scale{Min: 2, Max: 3}
		mount("files", appspec.ScopeCluster, true)
	case "etcd":
		s.Scale, s.Rollout.Check = appspec.Scale{Min: 2, Max: 3}, &appspec.Probe{Command: []string{"true"}}
		if !has("single") {
			s.Scale.Min = 3
		}
		mount("etcd", appspec.ScopeReplica, true)
	case "cron":
		makeWorker(&s, 3)
		if has("single") {
			s.Scale.Min = 1
		}
	case "consumer":
		makeWorker(&s, 1)
		mount("files", appspec.ScopeCluster, false)
	case "setup":
		s.Protocol, s.RunOnce = "", true
	}
	for _, option := range options {
		setOption(&s, option)
		m.setUpdateOption(&s, option)
	}
	s.Image = m.unique(s.Image)
	if has("built") && m.leader != nil {
		s.Image += builtMark
		m.leader.node.images.engine[s.Image] = true
	}
	return s
}

func withBackup(v appspec.Volume, has func(string) bool) appspec.Volume {
	v.Backup = &appspec.Backup{Every: appspec.Duration(backupInterval), Keep: "3"}
	if has("frequent") {
		v.Backup.Every = appspec.Duration(10 * time.Second)
	}
	if has("hourly") {
		v.Backup.Every = appspec.Duration(time.Hour)
	}
	if has("keep-one") {
		v.Backup.Keep = "1"
	}
	if has("quiesce-stop") {
		v.Backup.Quiesce = appspec.QuiesceStop
	}
	if has("verify") {
		v.Backup.Verify = []string{"true"}
	}
	switch {
	case has("if-lost") && v.Scope == appspec.ScopeReplica:
		v.IfLost = appspec.IfLostBegin
	case has("if-lost"):
		v.IfLost, v.RestoreAfter = appspec.IfLostRestore, appspec.Duration(time.Minute)
	}
	return v
}

func setOption(s *appspec.Spec, option string) {
	switch option {
	case "crash", "unhealthy":
		s.Image = option
	case "migrate":
		s.Before = []string{"true"}
	case "bad-migration":
		s.Before = []string{"false"}
	case "job":
		s.Jobs = map[string]appspec.Job{"report": {Schedule: "*/2 * * * *", Command: []string{"true"}, Timeout: appspec.Duration(10 * time.Second)}}
	case "ready":
		s.Ready = &appspec.Probe{Command: []string{"true"}}
	case "stop-first":
		s.Rollout.Order = appspec.StopFirst
	case "start-first":
		s.Rollout.Order = appspec.StartFirst
	case "after-consumer":
		s.DependsOn = map[string]string{clusterName(s.Project, "consumer"): appspec.ConditionHealthy}
	case "parallel":
		s.Rollout.Parallel = 3
	case "long-job": // see modelNode.stop
		s.Grace = appspec.Duration(longJobTime)
	case "large":
		s.Resources.MemoryMiB = 1000
	case "after-db":
		s.DependsOn = map[string]string{clusterName(s.Project, "db"): appspec.ConditionHealthy}
	case "after-setup":
		s.DependsOn = map[string]string{clusterName(s.Project, "setup"): appspec.ConditionCompleted}
	}
}

// putCommand makes the checks of the API.
func putCommand(v *fsm.State, spec appspec.Spec) (fsm.PutService, bool) {
	if spec = spec.WithDefaults(); spec.Validate() != nil || v.CheckDependencies(spec) != nil {
		return fsm.PutService{}, false
	}
	spec, err := plan.Resolve(v, spec, plan.ResolveOptions{KeepProject: true})
	return resolved(fsm.PutService{Spec: spec, KeepProject: true, Marks: spec.Source.Marks}), err == nil
}

func (m *clusterModel) apply(args []string) {
	if put, ok := putCommand(m.s, m.newSpec(modelProject, args[0], args[1:])); ok {
		m.request(put)
	}
}

func (m *clusterModel) rollBack(sv fsm.Service, args []string) {
	to, _ := m.s.RollbackTarget(sv)
	if slices.Contains(args, "previous") { // whether or not it was good
		to.Number = sv.Newest().Number - 1
	}
	m.request(fsm.RollBack{Service: sv.Name, Left: sv.Newest().Number, To: to.Number})
}

func (m *clusterModel) restart(sv fsm.Service, _ []string) {
	m.request(resolved(fsm.PutService{Spec: sv.Spec, Base: sv.Newest().Number, Seen: sv.Index,
		Restart: m.unique("restart")}))
}

func (m *clusterModel) scale(sv fsm.Service, args []string) {
	if count, _ := strconv.Atoi(args[0]); plan.CheckSingleWriter(m.s, sv, count) == nil {
		m.request(fsm.ManualScale{Service: sv.Name, Count: count})
	}
}

// serveRequests reports a burst of requests from each node.
func (m *clusterModel) serveRequests(sv fsm.Service, _ []string) {
	for _, n := range m.nodes {
		if n.sequence++; n.hasLeader() {
			c := fsm.TakeTurns{Service: sv.Name, Node: n.id, Epoch: n.epoch, Seq: n.sequence, Count: 25, Served: 25}
			m.pending = append(m.pending, &proposal{source: n.id, commands: []fsm.Command{c}, due: m.now})
		}
	}
}

func (m *clusterModel) move(r fsm.VolumeRecord, args []string, abandon bool) {
	c := fsm.MoveVolume{Key: r.Key, Seen: r.Index, To: args[0], Abandon: abandon}
	if _, err := plan.Move(m.s, c); err == nil {
		m.request(c)
	}
}

func (m *clusterModel) restore(r fsm.VolumeRecord, args []string) {
	if !slices.Contains(args, "oldest-backup") {
		if from, readable := m.s.StandbyOf(r.Key); readable {
			m.restoreFrom(from)
		}
		return
	}
	for _, backup := range slices.Backward(m.repository) {
		if backup.key == r.Key {
			m.restoreFrom(fsm.RestoreSource{Key: r.Key, Backup: backup.id, At: backup.at})
			return
		}
	}
}

func (m *clusterModel) restoreFrom(from fsm.RestoreSource) (possible bool) {
	p, err := plan.Restore(m.s, from, "", "")
	if err == nil {
		m.request(fsm.BeginRestore{Request: m.unique("restore"), Node: p.Node, Volumes: p.Volumes})
	}
	return err == nil
}

func (m *clusterModel) isolate([]string) {
	p, _ := m.s.Project(modelProject)
	m.request(fsm.PutProject{Name: p.Name, Isolated: true, Settings: p.Settings, Base: p.Index})
}

// intrude applies a service of another project that mounts the volume of an isolated one.
func (m *clusterModel) intrude([]string) {
	for _, r := range m.s.Volumes {
		if m.s.IsIsolated(r.Project) && r.Scope() == appspec.ScopeCluster && r.Node != "" {
			m.stats.checks[promiseIsolation]++
			spec := m.newSpec("blog", "thief", nil)
			spec.Volumes = []appspec.Volume{{Name: r.Key, Target: "/data", Scope: appspec.ScopeCluster}}
			m.request(fsm.PutService{Spec: spec.WithDefaults(), Fingerprint: spec.Image})
			return
		}
	}
}

func (m *clusterModel) reboot(args []string) {
	if m.leader == nil {
		return
	}
	seen, nodes := m.leader.observeReboot(m.s), args
	if len(nodes) == 0 {
		nodes = nodeNames
	}
	steps, accepted := PreviewReboot(m.s, seen, nodes, m.now)
	for _, step := range steps {
		if n, member := m.s.Node(step.Node); len(step.Risks) > 0 || seen.BootIDs[step.Node] == "" || !member || n.Status == fsm.NodeLeft || n.LeaveRequested() {
			return
		}
	}
	m.request(fsm.BeginReboot{Request: fsm.RebootRequest{ID: m.unique("reboot"), Nodes: nodes, DeadlineMS: 120_000}, Accepted: accepted})
}

// previewUp sends the commands of 'orchctl preview up', each planned on the result of the one before.
func (m *clusterModel) previewUp(args []string) {
	project, v, options := fsm.PreviewProject(modelProject, args[0]), m.s, append([]string{"single", "no-backup"}, args[1:]...)
	var commands []fsm.Command
	add := func(c fsm.Command) bool {
		next, err := plan.Try(v, c)
		if err == nil {
			v, commands = next, append(commands, c)
		}
		return err == nil
	}
	defer func() { m.request(commands...) }()
	if !add(fsm.PutPreview{Parent: modelProject, Name: args[0], Expires: m.now + 4*60_000}) || !add(fsm.DefineNames{Project: project, Volumes: []string{"db"}}) {
		return
	}
	db, web := m.newSpec(project, "db", options), m.newSpec(project, "web", append(options, "after-db"))
	p, _ := v.Project(project)
	web.Hosts = []string{p.Preview.Host("", v.PreviewSettingsOf(p).Domain)}
	if slices.Contains(options, "with-data") {
		data, err := plan.NewPreviewData(v, project, []appspec.Spec{db.WithDefaults()})
		if err != nil || len(data.Sources) > 0 &&
			!add(fsm.CopyPreviewData{Project: project, Volumes: map[string]int64{db.Volumes[0].Name: 0}, Node: data.Nodes[len(data.Nodes)-1]}) {
			return
		}
	}
	for _, spec := range []appspec.Spec{db, web} {
		if put, ok := putCommand(v, spec); !ok || !add(put) {
			return
		}
	}
}

func (m *clusterModel) rotateAuthority([]string) {
	m.request(fsm.AddAuthority{Seen: m.s.Trust.Index, Authority: fsm.Authority{Digest: m.unique("ca"), Cert: []byte{1}, Key: []byte{1}}})
}

// leave asks a node to leave, unless another is not fully a member.
func (m *clusterModel) leave(n *modelNode, _ []string) {
	if len(m.s.Nodes) == len(m.nodes) && !slices.ContainsFunc(m.s.Nodes, func(o fsm.Node) bool { return o.Status != fsm.NodeAlive }) && n.hasLeader() {
		m.refreshImages()
		record, _ := m.s.Node(n.id)
		m.request(fsm.SetNodeStatus{ID: n.id, Seen: record.Index, Status: fsm.NodeDraining, Reason: "it was asked to leave"})
	}
}

// removeNode is 'orchctl node rm', for a machine that is really off.
func (m *clusterModel) removeNode(n *modelNode, _ []string) {
	switch record, _ := m.s.Node(n.id); {
	case n.powered || n.bootsAt != 0 || !isDown(record.Status):
	case len(m.s.RowsOn(n.id)) == 0:
		m.request(fsm.RemoveNode{ID: n.id})
	default:
		m.request(fsm.SetNodeStatus{ID: n.id, Seen: record.Index, Status: fsm.NodeLeft, Reason: fmt.Sprint("removed by ", userSource), Revoke: true})
	}
}
