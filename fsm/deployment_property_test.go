package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

// shopCluster plays the users, the leader and the nodes of the project shop.
type shopCluster struct {
	*State
	t interface {
		Helper()
		Fatal(...any)
		Fatalf(string, ...any)
	}
	// snapshot is what snapshotOf was when try first saw it.
	snapshot   []byte
	snapshotOf *State
}

// savedShop is a starting state that is built once. It is kept as a snapshot, so that tests share no memory.
type savedShop struct{ snapshot []byte }

var plainShop, failedTwiceShop savedShop

func (s *savedShop) load(t *testing.T, build func() *shopCluster) *shopCluster {
	t.Helper()
	if s.snapshot == nil {
		s.snapshot = snapshotBytes(t, build().State)
	}
	state, err := ReadSnapshot(bytes.NewReader(s.snapshot))
	if err != nil {
		t.Fatal(err)
	}
	return &shopCluster{State: state, t: t}
}

func shopService(name string, version int) appspec.Spec {
	spec := privateSpec("shop", name)
	spec.Image = fmt.Sprintf("%s:%d", name, version)
	return spec
}

// shopWeb has a migration as its before command, and shopSeed is a one-time service.
func shopWeb(version int) appspec.Spec {
	spec := shopService("web", version)
	spec.Before = []string{"migrate"}
	return spec
}

func shopSeed(version int) appspec.Spec {
	return appspec.Spec{Name: "seed", Project: "shop", Image: fmt.Sprint("seed:", version),
		RunOnce: true}.WithDefaults()
}

// shopStore mounts a volume with a backup. The volume has the name of the service.
func shopStore(name string, version int) appspec.Spec {
	spec := mounting(shopService(name, version), name)
	spec.Volumes[0].Backup = &appspec.Backup{}
	return spec.WithDefaults()
}

// newShop returns a cluster in which deployment 1 has rolled out db, version 1 of web, and more.
func newShop(t *testing.T, more ...appspec.Spec) *shopCluster {
	if len(more) == 0 {
		return plainShop.load(t, func() *shopCluster { return buildShop(t) })
	}
	return buildShop(t, more...)
}

func buildShop(t *testing.T, more ...appspec.Spec) *shopCluster {
	c := &shopCluster{State: threeNodes(t, DeploymentLevel), t: t}
	c.do(SetBackupRepository{Repository: BackupRepository{ID: "5fe1", Location: "/backups", Password: "sealed:01"}})
	c.deploy(DeploymentRequest{}, append(more, shopStore("db", 1), shopWeb(1))...)
	return c
}

// try applies a command. It checks the invariants, that the published state stays as it is, and that a repeat
// changes nothing, even on a node that has read the state from a snapshot.
func (c *shopCluster) try(command Command) error {
	c.t.Helper()
	before := c.publishedSnapshot()
	next, _, err := Apply(c.State, c.Applied+1, 1, c.Stamp+1000, command)
	next.Events = nil // they would be most of each snapshot
	if !bytes.Equal(before, snapshotBytes(c.t, c.State)) {
		c.t.Fatalf("%#v modified the published state", command)
	}
	if c.State = next; err != nil {
		return err
	}
	restored, err := ReadSnapshot(bytes.NewReader(c.publishedSnapshot()))
	if err != nil {
		c.t.Fatalf("after %#v: %v", command, err)
	}
	twice, _, _ := Apply(restored, c.Applied+1, 1, c.Stamp, command)
	twice.Applied = next.Applied // only the position in the log may differ
	if again := snapshotBytes(c.t, twice); !bytes.Equal(c.publishedSnapshot(), again) {
		c.t.Fatalf("%#v changes the state again:\n%s\n%s", command, c.publishedSnapshot(), again)
	}
	return nil
}

// publishedSnapshot writes each state only once. So a test that edits the state must replace c.State with a copy.
func (c *shopCluster) publishedSnapshot() []byte {
	if c.snapshotOf != c.State {
		c.snapshot, c.snapshotOf = snapshotBytes(c.t, c.State), c.State
	}
	return c.snapshot
}

func (c *shopCluster) do(commands ...Command) {
	c.t.Helper()
	for _, command := range commands {
		if err := c.try(command); err != nil {
			c.t.Fatalf("%#v: %v", command, err)
		}
	}
}

func (c *shopCluster) wantRefused(command Command, want error, text string) {
	c.t.Helper()
	if err := applyError(c.State, command); !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		c.t.Fatalf("%#v: error = %v, want %v with %q", command, err, want, text)
	}
}

func (c *shopCluster) wantNoChange(command Command) {
	c.t.Helper()
	changed := c.Changed
	if c.do(command); c.Changed != changed {
		c.t.Fatalf("%#v changed the state", command)
	}
}

func (c *shopCluster) history() ProjectHistory { return c.History("shop") }
func (c *shopCluster) latest() Deployment      { return c.history().Latest() }

func (c *shopCluster) service(name string) Service {
	sv, _ := c.Service(name)
	return sv
}

func (c *shopCluster) wantResults(want ...Outcome) {
	c.t.Helper()
	var got []Outcome
	for _, d := range c.history().Deployments {
		got = append(got, d.Result())
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("results = %v, want %v of %+v", got, want, c.history().Deployments)
	}
}

// wantRunning compares the images of the services that are not stopped, in the order of their names.
func (c *shopCluster) wantRunning(want ...string) {
	c.t.Helper()
	var got []string
	for _, sv := range filter(c.Services, func(sv Service) bool { return !sv.Stopped }) {
		got = append(got, sv.Spec.Image)
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("running = %v, want %v", got, want)
	}
}

// apply makes the changes of one apply.
func (c *shopCluster) apply(r DeploymentRequest, specs ...appspec.Spec) {
	c.t.Helper()
	r.ID, r.Command = fmt.Sprint("apply-", c.Applied), CommandApply
	for i, spec := range specs {
		request := r
		for _, later := range specs[i+1:] {
			request.Remaining = append(request.Remaining, later.Name)
		}
		c.do(PutService{Spec: spec, Deployment: &request})
	}
	for _, spec := range specs {
		c.do(StopService{Service: spec.Name, IfPending: true})
	}
}

func (c *shopCluster) deploy(r DeploymentRequest, specs ...appspec.Spec) {
	c.t.Helper()
	c.apply(r, specs...)
	c.rollOut()
}

func (c *shopCluster) migrates(name string) bool {
	sv := c.service(name)
	return sv.NeedsBeforeTask() || sv.Spec.RunOnce && !sv.Completed()
}

// migrate runs a service's before command, or the service itself if it runs once.
func (c *shopCluster) migrate(name string) {
	c.t.Helper()
	switch sv := c.service(name); {
	case sv.NeedsBeforeTask():
		id := sv.Newest().TaskID()
		c.do(BeginTask{Service: name, Build: id, Node: "n1"},
			EndTask{Service: name, Build: id, Attempt: 1, Node: "n1", Good: true})
	case c.migrates(name):
		c.do(Place{Service: name, Number: 1, Node: "n1", Port: 8200})
		c.do(Observe{Node: "n1", Service: name, Number: 1, Generation: c.Rows(name)[0].Generation, Phase: Stopped,
			Completed: true})
	}
}

// startContainer replaces the container of a service with one of its newest revision.
func (c *shopCluster) startContainer(name string) {
	c.t.Helper()
	for _, row := range c.Rows(name) {
		c.do(Stop{Row: row.Row()}, reportPhase(row, Stopped))
	}
	c.do(Place{Service: name, Number: 1, Node: "n1", Port: 8000 + int(c.Applied%100)})
	c.do(reportPhase(c.Rows(name)[0], Running))
}

func reportPhase(row Container, phase Phase) Observe {
	return Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Phase: phase}
}

// rollOut lets all rollouts succeed. Only services with a volume get a container.
func (c *shopCluster) rollOut() {
	c.t.Helper()
	isRolling := func(sv Service) bool { return sv.Newest().Outcome == Rolling && !sv.Stopped }
	for _, sv := range filter(c.Services, isRolling) {
		if c.migrate(sv.Name); len(sv.Spec.Volumes) > 0 {
			c.startContainer(sv.Name)
		}
		c.do(EndRollout{Service: sv.Name, Revision: sv.Newest().Number, Outcome: Good})
	}
	c.settle()
}

// fail lets the rollout of a service fail after its migration, and rolls it back as the leader does.
func (c *shopCluster) fail(name string) {
	c.t.Helper()
	c.migrate(name)
	good, _ := c.service(name).LastGood()
	c.do(RollBack{Service: name, Left: c.service(name).Newest().Number, To: good.Number, Failed: true})
	c.rollOut()
}

func (c *shopCluster) beginCheckpoint(volumes ...string) uint64 {
	c.t.Helper()
	c.do(BeginCheckpoint{Project: "shop", Request: fmt.Sprint(c.Applied), Volumes: volumes, Timeout: 120e9})
	return c.Applied
}

// checkpoint returns a request with a new checkpoint, which is stored.
func (c *shopCluster) checkpoint(volumes ...string) DeploymentRequest {
	c.t.Helper()
	id := c.beginCheckpoint(volumes...)
	c.settle()
	return DeploymentRequest{Checkpoint: id}
}

func (c *shopCluster) status(id uint64) CheckpointStatus {
	return c.CheckpointStatus(c.history(), id, c.Stamp)
}

func (c *shopCluster) rollBackTo(to uint64) RollBackProject {
	return RollBackProject{Project: "shop", To: to, Base: c.latest().Number,
		Request: fmt.Sprint("rollback-", c.Applied)}
}

func (c *shopCluster) withDataTo(to uint64, volumes ...string) BeginDataRollback {
	return BeginDataRollback{Project: "shop", To: to, Base: c.latest().Number, Volumes: volumes}
}

// runUntil applies the commands of nextShopCommand until one matches, and returns that one without applying it.
func (c *shopCluster) runUntil(matches func(Command) bool) Command {
	c.t.Helper()
	for range 200 {
		next := nextShopCommand(c.State)
		if matches(next) {
			return next
		}
		if next == nil {
			break
		}
		c.do(next)
	}
	c.t.Fatalf("no progress in %+v", c.history())
	return nil
}

func (c *shopCluster) settle() {
	c.t.Helper()
	c.runUntil(func(next Command) bool { return next == nil })
}

func isCommand[T Command](c Command) bool { _, ok := c.(T); return ok }

// nextShopCommand returns what the leader or a node does next for a checkpoint or a rollback with data, or nil.
func nextShopCommand(s *State) Command {
	for _, row := range s.Containers {
		if sv, _ := s.Service(row.Service); row.Desired == Stopped {
			return reportPhase(row, Stopped)
		} else if sv.Stopped || sv.Removing {
			return Stop{Row: row.Row()}
		}
	}
	for _, r := range s.Volumes {
		if r.Node == "" || r.State == VolumeReady {
			continue
		}
		report := ReportVolumes{Node: r.Node, Seen: s.Applied}
		for _, r := range filter(s.Volumes, func(other VolumeRecord) bool { return other.Node == r.Node }) {
			report.Directories = append(report.Directories, FoundDirectory{Key: r.Key, Epoch: r.Epoch})
		}
		return report
	}
	for _, b := range filter(s.Backups, func(b BackupRecord) bool { return b.Run.ID != 0 }) {
		id := b.Run.ID
		return map[StandbyPhase]Command{
			StandbyCopying: ReportStandby{ID: id, Node: b.Run.To, Copied: true},
			StandbyCopied:  FreezeStandby{ID: id, Deadline: s.Stamp + 5000},
			StandbyFrozen:  ConfirmStandby{ID: id, Node: b.Run.From},
			StandbySyncing: FinishStandby{ID: id, Node: b.Run.To, Bytes: []int64{1}},
		}[b.Run.Phase]
	}
	h := s.History("shop")
	for _, c := range filter(h.Checkpoints, func(c Checkpoint) bool { return !c.Canceled }) {
		for _, v := range c.Volumes {
			if v.Copy.ID == 0 {
				return BeginStandby{Key: v.Key, Seen: s.Applied, To: "n2", ForCheckpoint: true}
			} else if v.Backup == "" && !v.Lost {
				return ReportCheckpoint{Project: "shop", ID: c.ID, Key: v.Key, Node: v.Copy.Node,
					Backup: CheckpointName(c.ID), Series: 1}
			}
		}
	}
	return nextRollbackCommand(s, h)
}

func nextRollbackCommand(s *State, h ProjectHistory) Command {
	r := h.Rollback
	for _, restore := range filter(s.Restores, VolumeRestore.Active) {
		return map[RestorePhase]Command{
			RestoreStaging: ReportRestore{ID: restore.ID, Node: restore.Node},
			RestoreStaged:  FreezeRestore{ID: restore.ID},
			RestoreFrozen:  FinishRestore{ID: restore.ID, Node: restore.Node},
		}[restore.Phase]
	}
	switch {
	case r.Phase == "":
		return nil
	case s.RollbackPhaseDone(h):
		return AdvanceDataRollback{Project: "shop", Index: r.Index}
	case r.Phase == RollbackRestoring:
		source, _ := h.Checkpoint(r.Source)
		saved, _ := source.Volume(r.Pending[0])
		record, _ := s.Volume(saved.Key)
		volume := RestoredVolume{Key: saved.Key, Epoch: record.Epoch,
			From: RestoreSource{Key: saved.Key, Backup: saved.Backup}}
		return BeginRestore{Request: fmt.Sprint(s.Applied), Node: "n1", Volumes: []RestoredVolume{volume},
			Rollback: r.Index}
	}
	for _, sv := range s.ProjectServices("shop") {
		stops := r.Phase == RollbackStopping && !sv.Stopped
		if stops || r.Phase == RollbackStarting && sv.Stopped && slices.Contains(r.Running, sv.Name) {
			return StopService{Service: sv.Name, Stopped: stops, Rollback: r.Index}
		}
	}
	return nil
}

// wantData checks that the volumes were last restored from a checkpoint, or never if that is 0.
func (c *shopCluster) wantData(checkpoint uint64, volumes ...string) {
	c.t.Helper()
	for _, key := range volumes {
		got := CheckpointName(0)
		for _, r := range c.Restores {
			if r.Phase == RestoreDone && r.Volumes[0].Key == key {
				got = r.Volumes[0].From.Backup
			}
		}
		if got != CheckpointName(checkpoint) {
			c.t.Fatalf("volume %s has the data of %s, want %s", key, got, CheckpointName(checkpoint))
		}
	}
}

func drawDeploymentRequest(t *rapid.T, h ProjectHistory) *DeploymentRequest {
	r := &DeploymentRequest{ID: oneOf(t, "", "r1", "r2", "r3"), Command: oneOf(t, CommandApply, CommandRestart),
		Why: drawReason(t), Remaining: oneOf(t, nil, nil, []string{}, []string{"web"}, []string{"acts", "seed"})}
	if n := len(h.Checkpoints); n > 0 {
		r.Checkpoint = maybeStale(t, h.Checkpoints[n-1].ID)
	}
	return oneOf(t, r, r, r, nil)
}

// drawDeploymentCommand draws a command that records or undoes a deployment of shop. spec is of that project.
func drawDeploymentCommand(t *rapid.T, s *State, spec appspec.Spec) Command {
	h, project := s.History("shop"), oneOf(t, "shop", "shop", "shop", "shop", "shop", "")
	sv, _ := s.Service(spec.Name)
	base, left, request := maybeStale(t, h.Latest().Number), sv.Newest().Number, drawDeploymentRequest(t, h)
	to := oneOf(t, h.Latest().Undo, base-1, base-1, uint64(drawUniform(t, int(base)+2)))
	checkpoint := oneOf(t, append([]Checkpoint{{}}, h.Checkpoints...)...).ID
	volumes := oneOf(t, nil, []string{"db"}, []string{"db"}, []string{"db", "files", "db"}, []string{""})
	put := PutService{Spec: spec, Restart: oneOf(t, "", "", "", fmt.Sprint(s.Applied)), Deployment: request}
	withData := BeginDataRollback{Project: project, To: to, Base: base, Volumes: oneOf(t, nil, volumes)}
	env := SetEnv{Request: oneOf(t, "", "r5", fmt.Sprint(s.Applied))}
	for _, name := range oneOf(t, []string{spec.Name}, []string{"db", "seed", "web"}, []string{"web", spec.Name}) {
		changed, _ := s.Service(name)
		env.Services = append(env.Services, ServiceEnv{Service: name, Base: maybeStale(t, changed.Newest().Number),
			Values: oneOf(t, nil, map[string]string{}, map[string]string{"A": "1"}, map[string]string{"A": "2"})})
	}
	return oneOf[Command](t, put, put, put, withData, withData, withData, env, env,
		RemoveService{Name: oneOf(t, spec.Name, "seed"), Deployment: request},
		RollBack{Service: spec.Name, Left: left, To: left - 1, Failed: coin.Draw(t, "failed"), Deployment: request},
		EndRollout{Service: spec.Name, Revision: left, Outcome: oneOf(t, Good, Good, Failed)},
		StopService{Service: spec.Name, Stopped: coin.Draw(t, "stopped")},
		RollBackProject{Project: project, To: to, Base: base, Atomic: coin.Draw(t, "atomic"),
			Request: oneOf(t, "", "r4")},
		BeginCheckpoint{Project: project, Request: fmt.Sprint(s.Applied), Volumes: volumes, Timeout: 1e9},
		CancelCheckpoint{Project: project, ID: checkpoint, Reason: drawReason(t)},
		ReportCheckpoint{Project: project, ID: checkpoint, Key: "db", Node: "n2", Error: drawReason(t),
			Failures: drawUniform(t, 3), Lost: coin.Draw(t, "lost")},
		AdvanceDataRollback{Project: project, Index: maybeStale(t, h.Rollback.Index), Failure: drawReason(t)})
}

// Whatever users do meanwhile, every service stays stopped while the data are saved and replaced. shopCluster
// checks each command as well.
func TestNothingRunsWhileDataAreReplaced(t *testing.T) {
	start := failedTwice(t)
	restored := 0
	rapid.Check(t, func(t *rapid.T) {
		c := &shopCluster{State: start.State, t: t}
		c.do(c.withDataTo(1))
		for range 45 {
			next := nextShopCommand(c.State)
			if version := 1 + drawUniform(t, 2); next == nil || drawUniform(t, 4) == 0 {
				spec := oneOf(t, shopWeb(version), shopSeed(version), shopStore("db", version))
				next = drawDeploymentCommand(t, c.State, spec)
			}
			if c.try(next) == nil && isCommand[FinishRestore](next) {
				restored++
			}
			phase := c.history().Rollback.Phase
			running := slices.ContainsFunc(c.Services, func(sv Service) bool { return !c.ServiceAtRest(sv) })
			if running && (phase == RollbackSaving || phase == RollbackRestoring) {
				t.Fatalf("after %#v, a service may run in phase %s", next, phase)
			}
		}
	})
	if restored == 0 {
		t.Error("no log restored a volume")
	}
}

// Only SetEnv and the failure of a rollout change variables, and the revisions of one build never disagree on them,
// unless it has no container any more.
func TestOnlySetEnvAndFailuresChangeVariables(t *testing.T) {
	start := newShop(t, shopSeed(1))
	rapid.Check(t, func(t *rapid.T) {
		c := &shopCluster{State: start.State, t: t}
		for range 15 {
			version := 1 + drawUniform(t, 2)
			spec := oneOf(t, shopWeb(version), shopSeed(version), shopStore("db", version))
			before, next := c.State, drawDeploymentCommand(t, c.State, spec)
			_ = c.try(next)
			rollBack, _ := next.(RollBack)
			for _, sv := range c.Services {
				old, _ := before.Service(sv.Name)
				if !appspec.SameEnvSet(old.Spec, sv.Spec) && !isCommand[SetEnv](next) && !rollBack.Failed &&
					!old.Removing {
					t.Fatalf("%#v changed the variables of %s to %v", next, sv.Name, sv.Spec.EnvSet)
				}
				for _, r := range sv.Revisions {
					if r.Build == sv.Newest().Build && !appspec.SameEnvSet(r.Spec, sv.Spec) && !sv.Spec.RunOnce {
						t.Fatalf("after %#v, %s keeps the containers of revision %d", next, sv.Name, r.Number)
					}
				}
			}
		}
	})
}
