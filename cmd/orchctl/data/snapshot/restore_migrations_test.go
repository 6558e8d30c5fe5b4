package snapshot_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// saveRelease saves deployment 1 of a project whose service web has a before command.
func saveRelease(t *testing.T) (c *clitest.VolumeCluster, restore string) {
	c, file := clitest.ServeRelease(t, ""), t.TempDir()+"/release.snap"
	clitest.MustRun(t, "snapshot", "save", file)
	return c, "snapshot restore --yes " + file
}

func deployNextRelease(t *testing.T, c *clitest.VolumeCluster) {
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--yes")
	c.EndRollouts(fsm.Good, "worker", "web")
}

func wantWeb(t *testing.T, l *clitest.FakeLeader, want string) {
	t.Helper()
	web, _ := l.View().Service("web")
	got := web.Spec.Image
	if web.Stopped {
		got += " stopped"
	}
	if web.NeedsBeforeTask() {
		got += " before"
	}
	if got != want {
		t.Errorf("web = %q, want %q", got, want)
	}
}

func TestSnapshotRestoreRefusesToRepeatRolledBackMigration(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	deployNextRelease(t, c)
	clitest.MustRun(t, "snapshot", "save", "new.snap")
	clitest.MustRun(t, "rollback", "-p", "shop", "--yes")

	const restore = "snapshot restore --yes new.snap"
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, restore, "web (before: migrate)")

	clitest.MustRun(t, "stop", "web")
	for range 2 {
		clitest.WantRejected(t, restore, "still stopped: web (before: migrate)", "'orchctl start web'")
		wantWeb(t, c.FakeLeader, "web:2 stopped before")
	}

	clitest.MustRun(t, "start", "web", "--wait", "0")
	clitest.WantOutput(t, restore, "0 services restored")
}

func TestSnapshotRestoreFollowsRollback(t *testing.T) {
	c, restore := saveRelease(t)
	deployNextRelease(t, c)
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, restore, "'orchctl rollback'")

	clitest.MustRun(t, "rollback", "-p", "shop", "--yes")
	clitest.WantOutput(t, restore, "0 services restored")
	wantWeb(t, c.FakeLeader, "web:1")
}

func TestSnapshotRestoreAddsMigratingServiceStopped(t *testing.T) {
	for _, removed := range [][]string{{"web"}, {"web", "worker", "db"}} {
		c, restore := saveRelease(t)
		for _, name := range removed {
			c.Commit(fsm.RemoveService{Name: name})
			c.RemoveContainers(name)
		}

		out, _, err := clitest.RunWithStreams(t, restore)
		clitest.WantError(t, err, "still stopped: web (before: migrate)")
		clitest.WantText(t, out, "web add (stopped)", "Service web runs a command once it is started (before: migrate)")
		wantWeb(t, c.FakeLeader, "web:1 stopped before")
		if db, exists := c.View().Service("db"); !exists || db.Stopped {
			t.Errorf("db = %+v, want it running", db)
		}
	}
}

func TestSnapshotRestoreMigratesProjectWithoutData(t *testing.T) {
	_, restore := saveRelease(t)
	l := serveEmptyCluster(t)
	clitest.WriteTestFile(t, "blog.yaml", "{name: blog, project: blog, image: 'blog:1', private: true}")
	clitest.MustRun(t, "apply", "-f", "blog.yaml")

	clitest.WantOutput(t, restore, "Service web runs a command (before: migrate)",
		"3 services restored; nothing is known yet about the result")
	wantWeb(t, l, "web:1 before")

	clitest.MustRun(t, "scale", "web", "2")
	clitest.WantOutput(t, restore, "1 service restored") // its migration was already due
}

func TestSnapshotRestoreMigratesServiceBesideOthersWithoutAProject(t *testing.T) {
	serveEmptyCluster(t)
	file := t.TempDir() + "/web.snap"
	applyWeb(t, "image: 'web:1', before: [migrate]")
	clitest.MustRun(t, "snapshot", "save", file)

	l := serveOtherCluster(t)
	clitest.WriteTestFile(t, "blog.yaml", "{name: blog, image: 'blog:1', private: true}")
	clitest.MustRun(t, "apply", "-f", "blog.yaml")

	clitest.MustRun(t, "snapshot", "restore", "--yes", file)
	wantWeb(t, l, "web:1 before")
}

// serveOtherCluster is serveEmptyCluster with another cluster ID.
func serveOtherCluster(t *testing.T) *clitest.FakeLeader {
	l := clitest.ServeFakeLeader(t)
	l.Store = fsm.NewStore()
	clitest.Propose(t, l, fsm.InitCluster{ClusterID: "c2", Level: fsm.NewestLevel})
	return l
}

func TestSnapshotRestoreHoldsMigrationOfServiceWithoutAProject(t *testing.T) {
	applyDB := func(t *testing.T) {
		clitest.WriteTestFile(t, "db.yaml", "{name: db, image: 'db:1', private: true}")
		clitest.MustRun(t, "apply", "-f", "db.yaml")
	}

	for name, serve := range map[string]func(*testing.T) *clitest.FakeLeader{
		"its own cluster": serveEmptyCluster,
		"beside its database": func(t *testing.T) *clitest.FakeLeader {
			l := serveOtherCluster(t)
			applyDB(t)
			return l
		},
	} {
		t.Run(name, func(t *testing.T) {
			serveEmptyCluster(t)
			file := t.TempDir() + "/web.snap"
			applyDB(t)
			applyWeb(t, "image: 'web:1', before: [migrate]")
			clitest.MustRun(t, "snapshot", "save", file)

			l := serve(t)
			clitest.WantRejected(t, "snapshot restore --yes "+file, "still stopped: web (before: migrate)")
			wantWeb(t, l, "web:1 stopped before")
		})
	}
}

func TestSnapshotRestoreAllowsChangesThatRunNoMigration(t *testing.T) {
	c, restore := saveRelease(t)
	web, worker := clitest.NewestOf(c.FakeLeader, "web").Spec, clitest.NewestOf(c.FakeLeader, "worker").Spec
	web.Compress, worker.Image = true, "app:2"
	c.Commit(fsm.PutService{Spec: web}, fsm.PutService{Spec: worker})

	out := clitest.MustRun(t, strings.Fields(restore)...)
	if !strings.Contains(out, "2 services restored") || strings.Contains(out, "migrate") {
		t.Errorf("restore printed %q, want 2 services and no migration", out)
	}
	wantWeb(t, c.FakeLeader, "web:1")
}

func TestSnapshotRestoreAllowsServiceThatWasStopped(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	clitest.MustRun(t, "stop", "web")
	clitest.MustRun(t, "snapshot", "save", "stopped.snap")
	clitest.MustRun(t, "start", "web", "--wait", "0")
	deployNextRelease(t, c)

	clitest.WantOutput(t, "snapshot restore --yes stopped.snap", "runs a command once it is started (before: migrate)")
	wantWeb(t, c.FakeLeader, "web:1 stopped before")
}

func TestSnapshotRestoreDoesNotRepeatOneTimeService(t *testing.T) {
	l := serveEmptyCluster(t)
	applyWeb(t, "image: 'web:1', run_once: true, command: [/web, seed]")
	clitest.MustRun(t, "snapshot", "save", "old.snap")
	applyWeb(t, "image: 'web:2', run_once: true, command: [/web, seed]")
	clitest.WantRejectedWithoutChange(t, l, "snapshot restore --yes old.snap", "web (runs once: /web seed)")
}

// The update has reused the name of the image, so the restore begins with a rollback.
func TestSnapshotRestoreLeavesOutUpdateWithoutRepeatingBefore(t *testing.T) {
	l := serveEmptyCluster(t)
	spec := appspec.Spec{Name: "web", Image: "shop", Before: []string{"migrate"}}.WithDefaults()
	clitest.Propose(t, l, fsm.PutService{Spec: spec, Fingerprint: "build:1"})
	clitest.Propose(t, l, fsm.EndRollout{Service: "web", Revision: 1, Outcome: fsm.Good})
	clitest.Propose(t, l, fsm.PutService{Spec: spec, Fingerprint: "build:2"})
	clitest.MustRun(t, "snapshot", "save", "old.snap")

	clitest.WantOutput(t, "snapshot restore --yes old.snap", "1 service restored")
	wantWeb(t, l, "shop")
}

// saveWorker saves a project whose worker has the code of web, and returns the command that restores it.
func saveWorker(t *testing.T, workerImage, fingerprint string) (l *clitest.FakeLeader, restore string) {
	l, file := serveEmptyCluster(t), t.TempDir()+"/shop.snap"
	deploy(t, l, appspec.Spec{Name: "worker", Image: workerImage}, fingerprint)
	deploy(t, l, appspec.Spec{Name: "web", Image: "app:1", Before: []string{"migrate"}}, fingerprint)
	clitest.MustRun(t, "snapshot", "save", file)
	return l, "snapshot restore --yes " + file
}

func deploy(t *testing.T, l *clitest.FakeLeader, spec appspec.Spec, fingerprint string) {
	spec.Project, spec.Private = "shop", true
	clitest.Propose(t, l, fsm.PutService{Spec: spec.WithDefaults(), Fingerprint: fingerprint})
	revision := clitest.NewestOf(l, spec.Name).Number
	clitest.Propose(t, l, fsm.EndRollout{Service: spec.Name, Revision: revision, Outcome: fsm.Good})
}

func wantWorker(t *testing.T, l *clitest.FakeLeader, want string) {
	t.Helper()
	worker, _ := l.View().Service("worker")
	got := worker.Spec.Image
	if worker.Stopped {
		got += " stopped"
	}
	if got != want {
		t.Errorf("worker = %q, want %q", got, want)
	}
}

func TestSnapshotRestoreRefusesToUpdateWorkerBeforeItsMigration(t *testing.T) {
	l, restore := saveWorker(t, "app:1", "")
	deploy(t, l, appspec.Spec{Name: "worker", Image: "app:2"}, "")
	deploy(t, l, appspec.Spec{Name: "web", Image: "app:2", Before: []string{"migrate"}}, "")
	clitest.WantRejectedWithoutChange(t, l, restore, "'orchctl stop worker web'")

	clitest.MustRun(t, "stop", "web")
	clitest.WantRejectedWithoutChange(t, l, restore, "worker (needs the migration of web)")

	clitest.MustRun(t, "stop", "worker")
	clitest.WantRejected(t, restore, "'orchctl start web', followed by 'orchctl start worker'")
	wantWorker(t, l, "app:1 stopped")
}

func TestSnapshotRestoreAddsWorkerOfHeldMigrationStopped(t *testing.T) {
	for name, c := range map[string]struct{ image, fingerprint, want string }{
		"same image":  {"app:1", "", "app:1 stopped"},
		"same build":  {"worker:1", "build:1", "worker:1 stopped"},
		"other image": {"worker:1", "", "worker:1"},
	} {
		t.Run(name, func(t *testing.T) {
			l, restore := saveWorker(t, c.image, c.fingerprint)
			deploy(t, l, appspec.Spec{Name: "db", Image: "db:1"}, "")
			clitest.Propose(t, l, fsm.RemoveService{Name: "web"})
			clitest.Propose(t, l, fsm.RemoveService{Name: "worker"})

			clitest.WantRejected(t, restore, "web (before: migrate)")
			wantWorker(t, l, c.want)
		})
	}
}

func TestSnapshotRestoreLeavesWorkerThatNeedsNoMigration(t *testing.T) {
	l, restore := saveWorker(t, "app:1", "")
	deploy(t, l, appspec.Spec{Name: "db", Image: "db:1"}, "")
	clitest.Propose(t, l, fsm.RemoveService{Name: "web"})
	clitest.WantRejected(t, restore, "still stopped: web (before: migrate)")
	wantWorker(t, l, "app:1") // it already runs that code

	l = serveEmptyCluster(t)
	clitest.WantOutput(t, restore, "2 services restored")
	wantWorker(t, l, "app:1")
}
