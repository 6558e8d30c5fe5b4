package snapshot_test

import (
	"fmt"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func serveEmptyCluster(t *testing.T) *clitest.FakeLeader {
	l := clitest.ServeFakeLeader(t)
	l.Store = fsm.NewStore()
	if _, err := l.ProposeHere(t.Context(), fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel}); err != nil {
		t.Fatal(err)
	}
	return l
}

// saveFailedMigration saves a cluster in which version 1 serves, because the migration of version 2 has failed.
func saveFailedMigration(t *testing.T, imageOf func(version int) string) (l *clitest.FakeLeader, file string) {
	l, file = serveEmptyCluster(t), t.TempDir()+"/failed.snap"
	put := func(name string, version int) fsm.Command {
		spec := appspec.Spec{Name: name, Image: imageOf(version), Private: true, RunOnce: name == "migrate"}
		if !spec.RunOnce {
			spec.DependsOn = map[string]string{"migrate": appspec.ConditionCompleted}
		}
		return fsm.PutService{Spec: spec.WithDefaults(), Fingerprint: fmt.Sprint("build:", version)}
	}
	for _, c := range []fsm.Command{
		put("migrate", 1), fsm.EndRollout{Service: "migrate", Revision: 1, Outcome: fsm.Good},
		put("web", 1), fsm.EndRollout{Service: "web", Revision: 1, Outcome: fsm.Good},
		put("migrate", 2), fsm.EndRollout{Service: "migrate", Revision: 2, Outcome: fsm.Failed}, put("web", 2), put("worker", 2),
	} {
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	clitest.MustRun(t, "snapshot", "save", file)
	return l, file
}

func TestSnapshotRestoreLeavesOutUnfinishedUpdates(t *testing.T) {
	_, file := saveFailedMigration(t, func(version int) string { return fmt.Sprint("shop:", version) })
	target := serveOtherCluster(t)
	clitest.WantOutput(t, "snapshot restore --yes "+file, "migrate add shop:1", "web add shop:1", "worker add (stopped) shop:2",
		"Service migrate returns as revision 1: its update to revision 2 (shop:2) had failed, and is left out.",
		"Service web returns as revision 1: its update to revision 2 (shop:2) had not finished", "Service worker has never run")
	web, _ := target.View().Service("web")
	if worker, _ := target.View().Service("worker"); web.Spec.Image != "shop:1" || web.Stopped || !worker.Stopped {
		t.Errorf("web = %+v and worker = %+v, want version 1 and a stopped worker", web, worker)
	}
	clitest.WantOutput(t, "snapshot restore --yes "+file, "0 services restored")
	clitest.WantOutput(t, "snapshot restore --yes -o json "+file, `"left_out": { "revision": 2, "image": "shop:2", "failed": true, "good": 1 }`)
}

func TestSnapshotRestoreReturnsToTheBuildThatServed(t *testing.T) {
	l, file := saveFailedMigration(t, func(int) string { return "shop" })
	clitest.WantRejectedWithoutChange(t, l, "snapshot restore --yes "+file, "'orchctl stop migrate'")
	clitest.MustRun(t, "stop", "migrate", "--wait", "0")
	out, _, err := clitest.RunWithStreams(t, "snapshot restore --yes "+file)
	clitest.WantText(t, out, "3 services restored")
	clitest.WantError(t, err, "'orchctl start migrate'")
	migrate, _ := l.View().Service("migrate")
	for _, sv := range l.View().Services {
		if key := sv.Newest().ImageKey(); key != "build:1" && sv.Name != "worker" {
			t.Errorf("%s has the image %s, want build:1", sv.Name, key)
		}
		if sv.Index > migrate.Index {
			t.Errorf("%s was restored after the migration that its update waited for", sv.Name)
		}
	}
	clitest.MustRun(t, "start", "migrate", "--wait", "0")
	clitest.WantOutput(t, "snapshot restore --yes "+file, "0 services restored")

	serveOtherCluster(t)
	clitest.WantOutput(t, "snapshot restore --yes "+file, "push that of revision 1 as shop first")
}
