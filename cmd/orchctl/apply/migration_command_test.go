package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

const workerOrder = "order: keeps its version until the before command of web has succeeded"

// serveSharedImage returns a cluster whose next release gives web and worker one image.
func serveSharedImage(t *testing.T) *clitest.VolumeCluster {
	c := clitest.ServeRelease(t, "")
	clitest.WriteTestFile(t, "shop.yaml", "{name: worker, project: shop, image: 'app:2', private: true}\n---\n"+
		"{name: web, project: shop, image: 'app:2', before: [migrate]}")
	return c
}

func TestApplySaysThatTheCodeStaysAfterAFailedMigration(t *testing.T) {
	c := serveSharedImage(t)
	clitest.WantOutput(t, "apply -f shop.yaml --dry-run", workerOrder)

	result := c.RunInBackground("apply -f shop.yaml --yes --wait 1m")
	c.WaitForRevision("worker", 2)
	c.Commit(fsm.BeginTask{Service: "web", Build: 2, Node: "n1"},
		fsm.EndTask{Service: "web", Build: 2, Attempt: 1, Node: "n1", Reason: "exit code 1"},
		fsm.RollBack{Service: "web", Left: 2, To: 1, Failed: true, Reason: "the before command failed"})

	_, err := result()
	clitest.WantError(t, err, "service worker keeps its old version, because the before command of web has failed")
}

func TestRepeatedApplyWaitsForTheMigrationOfAnInterruptedOne(t *testing.T) {
	c := serveSharedImage(t)
	web, _ := c.View().Service("web")
	web.Spec.Image = "app:2"
	c.Commit(fsm.PutService{Spec: web.Spec}, fsm.BeginTask{Service: "web", Build: 2, Node: "n1"})

	clitest.WantOutput(t, "apply -f shop.yaml --yes --wait 0", workerOrder)
	if worker, _ := c.View().Service("worker"); !c.View().AwaitsDependency(worker) {
		t.Errorf("the worker does not wait: %+v", worker.Newest())
	}
}

func TestCodeWaitsForNoMigrationDuringAnUpgrade(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	clitest.SetLevelTo(t, l, fsm.ExplicitSettingsLevel)
	const file = "{name: worker, image: 'app:V', private: true}\n---\n{name: web, image: 'app:V', before: [migrate]}"

	var out, notes string
	for _, version := range []string{"1", "2"} {
		clitest.WriteTestFile(t, "shop.yaml", strings.ReplaceAll(file, "V", version))
		var err error
		if out, notes, err = clitest.RunWithStreams(t, "apply -f shop.yaml --yes --wait 0"); err != nil {
			t.Fatal(err)
		}
	}

	clitest.WantText(t, notes, "orchctl upgrade --finish")
	if strings.Contains(out, workerOrder) {
		t.Errorf("the plan promises a wait:\n%s", out)
	}
}
