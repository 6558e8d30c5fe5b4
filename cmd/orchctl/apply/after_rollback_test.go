package apply_test

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestApplyKeepsTheRunningImageAfterARollback(t *testing.T) {
	s := clitest.ServeBuiltShop(t, "app")
	clitest.WantText(t, clitest.WarningsOf(t, "rollback web worker"), "image ID: bad -> good")
	s.WantAfter("apply --no-build", "1:good", 2, 0)
	clitest.WriteTestFile(t, "web.yaml", clitest.MustRun(t, "get", "web"))
	s.WantAfter("apply -f web.yaml", "1:good", 1, 0)
	if shown := clitest.WarningsOf(t, "restart web"); strings.Contains(shown, "deploys the new one") {
		t.Errorf("restart says that an apply deploys the image:\n%s", shown)
	}
	for i := range fsm.MaxRevisions + 1 { // the rollback leaves the history, and migrate runs the bad image again
		t.Setenv("BANNER", fmt.Sprint(i))
		s.WantAfter("apply --no-build --yes", "1:good", 2, 1)
	}
	s.Push("app", "1:bad")
	s.WantAfter("apply --no-build --yes", "1:bad", 0, 2)
	t.Setenv("BANNER", "b")
	s.WantAfter("apply --no-build --yes", "1:bad", 0, 0)
}

func TestRolledBackImageWithATagOfItsOwn(t *testing.T) {
	s := clitest.ServeBuiltShop(t, "app:2")
	clitest.WriteTestFile(t, "web.yaml", clitest.MustRun(t, "get", "web"))
	clitest.MustRun(t, "rollback", "web")
	s.WantAfter("apply --no-build --force --yes", "1:good", 1, 1)
	if name := clitest.NewestOf(s.FakeLeader, "web").Spec.Image; name != "app" {
		t.Errorf("the kept image is called %s, want app", name)
	}
	s.WantAfter("apply -f web.yaml --yes", "1:bad", 0, 1)
}

func TestRolledBackImageThatANodeBuildsAgainIsDeployed(t *testing.T) {
	s := clitest.ServeBuiltShop(t, "app")
	clitest.MustRun(t, "rollback", "web")
	s.Tag.Store(api.ResolvedImage{Image: fsm.Image{Fingerprint: "1:bad"}, BuiltAt: s.View().Stamp + 1})
	s.WantAfter("apply --no-build --yes", "1:bad", 0, 1)
}

func TestFailedImageIsDeployedAgainWithAWarning(t *testing.T) {
	s := clitest.ServeBuiltShop(t, "app")
	clitest.Propose(t, s.FakeLeader, fsm.RollBack{Service: "web", Left: 2, To: 1, Failed: true})
	s.WantAfter("apply --no-build --yes", "1:bad", 0, 1)
}

func TestDryRunOfABuildDoesNotSayThatTheImageIsKept(t *testing.T) {
	s := clitest.ServeBuiltShop(t, "app")
	clitest.MustRun(t, "rollback", "web")
	s.WantAfter("apply --dry-run", "1:good", 0, 1) // the warning is about migrate
	s.WantAfter("apply --dry-run --no-build", "1:good", 1, 0)
	t.Setenv("BANNER", "b")
	out := clitest.MustRun(t, "apply", "--dry-run")
	if !strings.Contains(out, "would be built and pushed") || strings.Contains(out, "keeps its running image") {
		t.Errorf("want a build, and no kept image:\n%s", out)
	}
}
