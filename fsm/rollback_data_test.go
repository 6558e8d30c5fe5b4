package fsm

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// failedTwice returns a shop in which deployments 2 and 3 have migrated db and files, and have then failed.
func failedTwice(t *testing.T) *shopCluster {
	return failedTwiceShop.load(t, func() *shopCluster { return buildFailedTwice(t) })
}

func buildFailedTwice(t *testing.T) *shopCluster {
	c := newShop(t, shopStore("files", 1), shopService("worker", 1))
	for range 2 {
		c.apply(c.checkpoint("db", "files"), shopWeb(2), shopService("worker", 2))
		c.fail("web")
	}
	c.wantResults(Good, Failed, Failed)
	return c
}

func (c *shopCluster) checkpointOf(deployment uint64) uint64 {
	d, _ := c.history().Deployment(deployment)
	return d.Request.Checkpoint
}

// wantSide finishes a rollback, and checks that the data and the worker are those of a deployment of failedTwice.
func (c *shopCluster) wantSide(checkpointOf uint64, worker string) {
	c.t.Helper()
	c.settle()
	if c.migrates("web") || c.history().Rollback.Phase != "" {
		c.t.Fatalf("web migrates, or the rollback has not ended: %+v", c.history())
	}
	c.rollOut()
	c.wantData(c.checkpointOf(checkpointOf), "db", "files")
	c.wantRunning("db:1", "files:1", "web:1", worker)
}

func TestRollbackWithDataAndItsUndo(t *testing.T) {
	c := failedTwice(t)
	const command = "orchctl rollback -p shop --with-data --to 1"
	got := c.DataRollbackCommand("shop", c.history().LastSuccessful().Number, []string{"db", "files"})
	if got != command {
		t.Errorf("command = %q, want %q", got, command)
	}
	c.do(c.withDataTo(1))
	for next := nextShopCommand(c.State); next != nil; next = nextShopCommand(c.State) {
		c.wantNoChange(c.withDataTo(1))
		if isCommand[BeginRestore](next) {
			c.wantStatus(c.checkpointOf(4), CheckpointStored)
		}
		c.do(next)
	}
	c.wantSide(2, "worker:1")
	c.wantNoChange(c.withDataTo(1))
	if undo := c.latest().Undo; undo != 3 {
		t.Fatalf("undo = %d, want 3", undo)
	}
	c.do(c.withDataTo(3))
	c.wantSide(4, "worker:2")
	c.wantNoChange(c.withDataTo(3))
	c.do(c.withDataTo(c.latest().Undo))
	c.wantSide(5, "worker:1")
	c.wantResults(Good, Failed, Failed, Good, Good, Good)
}

// eachRollbackStep calls check with a copy of the cluster before each step of a rollback to deployment 1.
func eachRollbackStep(t *testing.T, check func(c *shopCluster, next Command)) {
	c := failedTwice(t)
	c.do(c.withDataTo(1))
	for c.history().Rollback.Phase != "" {
		next := nextShopCommand(c.State)
		check(&shopCluster{State: c.State, t: t}, next)
		c.do(next)
	}
}

func TestRollbackWithDataIsUndoneAtAnyStep(t *testing.T) {
	eachRollbackStep(t, func(c *shopCluster, next Command) {
		r := c.history().Rollback
		c.do(c.withDataTo(3))
		c.wantNoChange(c.withDataTo(3))
		switch next.(type) {
		case StopService, AdvanceDataRollback, BeginStandby, FreezeStandby, BeginRestore, FreezeRestore, FinishRestore:
			c.wantRefused(next, ErrStale, "")
		}
		if !r.Replaced {
			c.wantSide(0, "worker:2")
			c.wantResults(Good, Failed, Failed, Failed)
			c.wantNoChange(c.withDataTo(3))
			return
		}
		if !isCommand[AdvanceDataRollback](next) && !isCommand[FinishRestore](next) {
			return
		}
		again := &shopCluster{State: c.State, t: t}
		c.wantSide(4, "worker:2")
		again.do(again.withDataTo(again.latest().Undo))
		again.wantSide(2, "worker:1")
	})
}

func TestNothingChangesDuringARollbackWithData(t *testing.T) {
	eachRollbackStep(t, func(c *shopCluster, _ Command) {
		record, _ := c.Volume("db")
		volume := RestoredVolume{Key: "db", Epoch: record.Epoch, From: RestoreSource{Key: "db", Backup: "4f1c"}}
		left, moved := c.service("web").Newest().Number, privateSpec("blog", "web")
		for _, command := range []Command{
			PutService{Spec: shopWeb(3)}, PutService{Spec: shopService("cache", 1)}, PutService{Spec: moved},
			RemoveService{Name: "web"}, RollBack{Service: "web", Left: left, To: 2},
			StopService{Service: "web"}, StopService{Service: "web", Stopped: true},
			c.rollBackTo(1), c.withDataTo(2),
			BeginCheckpoint{Project: "shop", Request: "r1", Volumes: []string{"db"}, Timeout: 1},
			BeginRestore{Request: "r1", Node: "n1", Volumes: []RestoredVolume{volume}},
			ImportVolume{Key: "db", Node: "n1", Epoch: record.Epoch, Incoming: "import-1"},
		} {
			c.wantRefused(command, ErrProjectConflict,
				"--to 1', or undo it with 'orchctl rollback -p shop --with-data --to 3'")
		}
		if r := c.history().Rollback; r.Phase != RollbackStarting {
			c.wantRefused(StopService{Service: "web", Rollback: r.Index}, ErrStale, "")
		}
		if err := applyError(c.State, PutService{Spec: privateSpec("blog", "blog")}); err != nil {
			t.Errorf("another project: %v", err)
		}
	})
}

func TestRollbackWithDataIsGivenUpOnlyUntilItReplacesData(t *testing.T) {
	eachRollbackStep(t, func(c *shopCluster, next Command) {
		r := c.history().Rollback
		advance := AdvanceDataRollback{Project: "shop", Index: r.Index}
		if next != Command(advance) && !isCommand[ReportVolumes](next) {
			c.wantRefused(advance, ErrStale, "")
		}
		if advance.Failure = "no space"; r.Replaced {
			c.wantRefused(advance, ErrStale, "")
		} else if isCommand[ConfirmStandby](next) || isCommand[FinishRestore](next) {
			c.do(advance)
			c.wantSide(0, "worker:2")
			c.wantResults(Good, Failed, Failed, Failed)
			c.do(c.withDataTo(1))
			c.wantSide(2, "worker:1")
		}
	})
}

func TestRollbackWithDataNeedsACheckpointThatFitsTheCode(t *testing.T) {
	c := newShop(t)
	c.deploy(DeploymentRequest{}, shopService("worker", 1))
	c.wantRefused(c.withDataTo(1), ErrVolumeConflict, "no checkpoint has been taken")
	c.deploy(c.checkpoint("db"), shopWeb(2))
	c.deploy(DeploymentRequest{NoCheckpoint: true}, shopSeed(1))
	c.deploy(c.checkpoint("db"), shopWeb(3))
	c.apply(DeploymentRequest{}, shopWeb(4)) // it migrates only after the next checkpoint
	c.deploy(c.checkpoint("db"), shopService("worker", 2))
	for to, checkpointOf := range map[uint64]uint64{1: 3, 2: 3, 3: 0, 4: 5, 5: 7, 6: 0} {
		if checkpointOf == 0 {
			c.wantRefused(c.withDataTo(to), ErrVolumeConflict, "a migration ran")
		} else if r, err := c.NextDataRollback("shop", to, nil); err != nil ||
			r.Source != c.checkpointOf(checkpointOf) {
			t.Errorf("to %d: %+v, %v; want the checkpoint of deployment %d", to, r, err, checkpointOf)
		}
	}
}

func TestRollbackWithDataOfSomeVolumes(t *testing.T) {
	c := newShop(t, shopStore("files", 1))
	c.deploy(c.checkpoint("db"), shopWeb(2))
	c.wantRefused(c.withDataTo(1), ErrVolumeConflict,
		"lacks volume files; to restore only what it has, add --volume db")
	c.wantRefused(c.withDataTo(1, "files"), ErrVolumeConflict, "choose among db")
	c.do(c.withDataTo(1, "db"))
	c.wantRefused(c.rollBackTo(1), ErrProjectConflict, "--to 2 --volume db'")

	c = failedTwice(t)
	c.do(c.withDataTo(1, "db"))
	c.settle()
	c.wantData(0, "files")
	c.wantNoChange(c.withDataTo(1, "db"))
	c.do(c.withDataTo(1))
	c.wantSide(2, "worker:1")
}

func TestRollbackWithDataStopsNothingIfThePresentCannotBeSaved(t *testing.T) {
	c := failedTwice(t)
	c.do(SetNodeStatus{ID: "n1", Seen: c.Applied, Status: NodeDead})
	c.wantRefused(c.withDataTo(1), ErrVolumeConflict, "cannot be saved first")
}

func TestMigrationsRunAgainAfterTheirDataWereRolledBack(t *testing.T) {
	c := newShop(t, shopService("cache", 1))
	admin := shopService("admin", 1)
	admin.Before = []string{"migrate"}
	newer := []appspec.Spec{admin, shopSeed(1), shopWeb(2)}
	c.deploy(c.checkpoint("db"), newer...)
	c.do(StopService{Service: "cache", Stopped: true}, c.withDataTo(1))
	c.rollOut()
	c.wantRunning("db:1", "web:1")

	undone := &shopCluster{State: c.State, t: t}
	undone.do(undone.withDataTo(2))
	undone.settle()
	c.apply(DeploymentRequest{}, newer...)
	for _, spec := range newer {
		if name := spec.Name; undone.migrates(name) || !c.migrates(name) {
			t.Errorf("%s migrates in the undo: %t, in an apply: %t", name, undone.migrates(name), c.migrates(name))
		}
	}
	for _, c := range []*shopCluster{c, undone} {
		c.rollOut()
		c.wantRunning("admin:1", "db:1", "seed:1", "web:2")
		if d := c.latest(); d.Result() != Good ||
			slices.ContainsFunc(d.Services, func(s DeployedService) bool { return s.Stopped && s.Name != "cache" }) {
			t.Errorf("latest = %+v, want a successful one", d)
		}
	}
}

func TestUndoLeavesOutAServiceThatWasRemovedBefore(t *testing.T) {
	c := newShop(t)
	c.deploy(c.checkpoint("db"), shopWeb(2), shopService("worker", 1))
	c.do(RemoveService{Name: "worker"}, c.withDataTo(1))
	c.settle()
	c.do(c.withDataTo(2))
	c.settle()
	c.wantRunning("db:1", "web:2")
}

func TestMigrationOfAStoppedServiceBelongsToTheApplyThatStartsIt(t *testing.T) {
	c := newShop(t)
	c.apply(DeploymentRequest{}, shopSeed(1))
	c.do(c.rollBackTo(1))
	c.deploy(c.checkpoint("db"), shopService("worker", 1), shopSeed(1))
	if r, err := c.NextDataRollback("shop", 3, nil); err != nil || r.Source != c.checkpointOf(4) ||
		!c.latest().Migrated {
		t.Errorf("rollback = %+v, %v after %+v; want the checkpoint of a deployment that migrated", r, err, c.latest())
	}
}

// rolledBackWithData returns a cluster in which deployment 2 has migrated, and deployment 3 has undone that.
func rolledBackWithData(t *testing.T) *shopCluster {
	c := newShop(t)
	c.deploy(c.checkpoint("db"), shopWeb(2))
	c.do(c.withDataTo(1))
	c.settle()
	return c
}

func TestRollbackWithoutDataDoesNotReturnToCodeWhoseDataWereSetAside(t *testing.T) {
	c := rolledBackWithData(t)
	c.rollOut()
	c.wantRefused(c.rollBackTo(2), ErrOutOfRange, "has set aside the data of deployment 2")
	if d, err := c.DefaultRollback("shop"); err == nil {
		t.Errorf("the project would return to deployment %d, want none", d.Number)
	}
	if r, ok := c.RollbackTarget(c.service("web")); ok {
		t.Errorf("web would return to revision %d, want none", r.Number)
	}
	c.do(c.withDataTo(2))
	c.settle()
	c.deploy(DeploymentRequest{}, shopWeb(3))
	c.do(c.rollBackTo(2))
	c.wantRunning("db:1", "web:2")
}

func TestRollbackWithDataAlsoHidesTheRevisionsOfAServiceThatItLeaves(t *testing.T) {
	c := newShop(t)
	c.deploy(c.checkpoint("db"), shopWeb(2))
	c.do(c.rollBackTo(1))
	c.rollOut()
	c.do(c.withDataTo(1))
	c.settle()
	if r, ok := c.RollbackTarget(c.service("web")); ok {
		t.Errorf("web would return to revision %d, want none", r.Number)
	}
}

func TestServiceThatARollbackHasStoppedStartsWithADeployment(t *testing.T) {
	c := newShop(t)
	c.deploy(DeploymentRequest{}, shopSeed(1))
	c.do(c.rollBackTo(1))
	c.apply(DeploymentRequest{}, shopSeed(1))
	if entry, _ := c.latest().Service("seed"); c.latest().Number != 4 || !entry.Changed {
		t.Errorf("latest = %+v, want deployment 4, which changes seed", c.latest())
	}
}

func TestUpdateRightAfterARollbackWithDataFallsBackToThatRollback(t *testing.T) {
	c := rolledBackWithData(t)
	if r, ok := c.service("web").LastGood(); ok {
		t.Errorf("last good revision = %s, want none", r.Spec.Image)
	}
	c.apply(DeploymentRequest{}, shopWeb(3))
	if r, _ := c.service("web").LastGood(); r.Spec.Image != "web:1" || c.history().LastSuccessful().Number != 3 {
		t.Errorf("last good revision = %s of deployment %d, want web:1 of 3", r.Spec.Image,
			c.history().LastSuccessful().Number)
	}
}

func TestCheckpointDuringAMigrationFitsNoDeployment(t *testing.T) {
	c := newShop(t)
	c.apply(c.checkpoint("db"), shopWeb(2))
	task := c.service("web").Newest().TaskID()
	c.do(BeginTask{Service: "web", Build: task, Node: "n1"})
	during := c.checkpoint("db")
	c.do(EndTask{Service: "web", Build: task, Attempt: 1, Node: "n1", Good: true})
	c.deploy(during, shopStore("db", 2))
	c.wantRefused(c.withDataTo(2), ErrVolumeConflict, "migration")
	c.do(c.withDataTo(1))
}

func TestRollbackWithoutDataKeepsTheWayBackToTheData(t *testing.T) {
	c := newShop(t, shopService("worker", 1))
	c.apply(c.checkpoint("db"), shopWeb(2), shopService("worker", 2))
	c.fail("web")
	c.do(c.rollBackTo(1))
	c.rollOut()
	if d := c.history().LastSuccessful(); d.Number != 1 {
		t.Errorf("a failed retry would advise deployment %d, want 1", d.Number)
	}
}

func TestApplyWithACheckpointOfItsOwnContinuesNoDeployment(t *testing.T) {
	c := newShop(t, shopService("worker", 1))
	interrupted := &DeploymentRequest{ID: "first", Command: CommandApply, Remaining: []string{"web"}}
	c.do(PutService{Spec: shopService("worker", 2), Deployment: interrupted})
	c.deploy(c.checkpoint("db"), shopWeb(2))
	if d := c.latest(); d.Number != 3 || d.Request.Checkpoint == 0 {
		t.Errorf("latest = %+v, want deployment 3 with a checkpoint", d)
	}
}

func TestHalfRestoredProjectIsReleasedWhenTheRepositoryIsReplaced(t *testing.T) {
	c := failedTwice(t)
	c.do(c.withDataTo(1))
	c.do(c.runUntil(isCommand[FinishRestore]))
	giveUp := AdvanceDataRollback{Project: "shop", Index: c.history().Rollback.Index, Failure: "no repository"}
	c.wantRefused(giveUp, ErrStale, "rollback")
	other := BackupRepository{ID: "6aa2", Location: "/other", Password: "sealed:01"}
	c.do(SetBackupRepository{Repository: other, Replaces: *c.BackupRepository}, giveUp)
	c.settle()
	c.wantRunning()
	if d := c.latest(); d.Result() != Failed || !strings.HasSuffix(d.Reason, "not restored with the others: files") {
		t.Errorf("latest = %+v, want a failure that names the volume files", d)
	}
	c.do(StopService{Service: "db"})
}

// rollbackExamples returns commands that a rollback of the shop's volume db refuses, and some that it lets pass.
// A refused command needs the first kind of example, and a conditional one both.
func (c *shopCluster) rollbackExamples() (refused, passed []Command) {
	web := c.service("web").Newest().Number
	restore := func(key string) BeginRestore {
		record, _ := c.Volume(key)
		volume := RestoredVolume{Key: key, Epoch: record.Epoch, From: RestoreSource{Key: key, Backup: "4f1c"}}
		return BeginRestore{Request: "r1", Node: "n1", Volumes: []RestoredVolume{volume}}
	}
	automatic := restore("db")
	automatic.Automatic = true
	refused = []Command{
		PutService{Spec: shopWeb(3)},
		RemoveService{Name: "web"},
		SetEnv{Services: []ServiceEnv{{Service: "web", Base: web, Values: map[string]string{"A": "sealed:01"}}}},
		BeginCheckpoint{Project: "shop", Request: "r1", Volumes: []string{"db"}, Timeout: 1},
		c.rollBackTo(1),
		c.withDataTo(2),
		RollBack{Service: "web", Left: web, To: 2},
		StopService{Service: "web"},
		restore("db"),
		ImportVolume{Key: "db", Node: "n1", Incoming: "import-1"},
		AcceptVolume{Key: "db"},
	}
	passed = []Command{
		c.withDataTo(1),
		c.withDataTo(3),
		RollBack{Service: "web", Left: web, To: 2, Failed: true},
		StopService{Service: "web", Stopped: true, Rollback: c.history().Rollback.Index},
		automatic,
		restore("files"),
		ImportVolume{Key: "files", Node: "n1", Incoming: "import-1"},
		AcceptVolume{Key: "files"},
	}
	return refused, passed
}

// eachStepOfPartialRollback is like eachRollbackStep, but leaves the volume files alone.
func eachStepOfPartialRollback(t *testing.T, check func(c *shopCluster, next Command)) {
	c := failedTwice(t)
	c.do(c.withDataTo(1, "db"))
	for c.history().Rollback.InProgress() {
		next := nextShopCommand(c.State)
		check(c, next)
		c.do(next)
	}
}

func isRefusedForRollback(err error) bool {
	return errors.Is(err, ErrProjectConflict) && strings.Contains(err.Error(), "is being rolled back with its data")
}

func TestEachCommandHasExamplesOfItsRollbackRule(t *testing.T) {
	refused, passed := failedTwice(t).rollbackExamples()
	for kind, f := range formats {
		if f.decode == nil {
			continue
		}
		ofKind := func(c Command) bool { return c.Kind() == Kind(kind) }
		shown := allowedInRollback
		if slices.ContainsFunc(refused, ofKind) {
			shown = refusedInRollback
			if slices.ContainsFunc(passed, ofKind) {
				shown = conditionalInRollback
			}
		}
		if f.inRollback != shown {
			t.Errorf("command %d declares rule %d, but rollbackExamples shows rule %d", kind, f.inRollback, shown)
		}
	}
}

func TestRollbackRefusesAndPassesItsExamples(t *testing.T) {
	eachStepOfPartialRollback(t, func(c *shopCluster, _ Command) {
		refused, passed := c.rollbackExamples()
		for _, command := range refused {
			if err := applyError(c.State, command); !isRefusedForRollback(err) {
				t.Fatalf("while %s, %#v: error = %v, want a refusal", c.history().Rollback.Phase, command, err)
			}
		}
		for _, command := range passed {
			if err := applyError(c.State, command); isRefusedForRollback(err) {
				t.Fatalf("while %s, %#v: %v", c.history().Rollback.Phase, command, err)
			}
		}
	})
}

// Every command has a sample, so this also tries one that is added later.
func TestAllowedCommandsLeaveARollbackAlone(t *testing.T) {
	all := samples()
	eachStepOfPartialRollback(t, func(c *shopCluster, next Command) {
		commands := []Command{next}
		for _, name := range slices.Sorted(maps.Keys(all)) {
			commands = append(commands, c.aimAt("web", all[name]), c.aimAt("db", all[name]))
		}
		for _, command := range commands {
			if formats[command.Kind()].inRollback != allowedInRollback {
				continue
			}
			after, _, err := Apply(c.State, c.Applied+1, 1, c.Stamp, command)
			if isRefusedForRollback(err) {
				t.Fatalf("%#v is declared as allowed, but: %v", command, err)
			}
			if isCommand[AdvanceDataRollback](command) {
				continue // it is the rollback
			}
			if got, want := deployedShop(after), deployedShop(c.State); got != want {
				t.Fatalf("%#v is declared as allowed, but changes\n%s to\n%s", command, want, got)
			}
		}
	})
}

// deployedShop describes what only the rollback may change.
func deployedShop(s *State) string {
	h := s.History("shop")
	text := fmt.Sprintf("deployment %d, %s\n", h.Latest().Number, h.Rollback.Phase)
	for _, sv := range s.ProjectServices("shop") {
		text += fmt.Sprintf("%s: revision %d, stopped %t, removing %t\n",
			sv.Name, sv.Newest().Number, sv.Stopped, sv.Removing)
	}
	return text
}

// aimAt returns a sample that names a service of the shop, its volume db and its node, and is up to date.
func (c *shopCluster) aimAt(service string, sample Command) Command {
	newest := c.service(service).Newest()
	record, _ := c.Volume("db")
	values := map[string]any{
		"Project": "shop", "Service": service, "Key": "db", "Node": "n1", "Epoch": record.Epoch,
		"Seen": c.Applied, "Revision": newest.Number, "Left": newest.Number, "Build": newest.Build,
	}
	if rows := c.Rows(service); len(rows) > 0 {
		values["Row"] = rows[0].Row()
	}
	command := reflect.New(reflect.TypeOf(sample)).Elem()
	command.Set(reflect.ValueOf(sample))
	if strings.HasSuffix(command.Type().Name(), "Service") {
		values["Name"] = service
	} else {
		values["Name"] = "shop"
	}
	for name, value := range values {
		if field := command.FieldByName(name); field.IsValid() && field.Type() == reflect.TypeOf(value) {
			field.Set(reflect.ValueOf(value))
		}
	}
	return command.Interface().(Command)
}
