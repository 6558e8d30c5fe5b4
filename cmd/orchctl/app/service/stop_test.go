package service_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestWholeProjectFollowsDependencies(t *testing.T) {
	c := clitest.ServeTwoCopies(t, true)
	clitest.WriteTestFile(t, "migrate.yaml", "name: migrate\nproject: staging\nimage: a:1\nrun_once: true\ndepends_on: {web: started}\n")
	clitest.MustRun(t, "apply", "-f", "migrate.yaml")
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "stop", "pass --yes")
	clitest.MustRun(t, "stop", "-p", "staging")
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "restart -p staging", "has no running service")
	clitest.MustRun(t, "start", "--wait", "0")
	if got, want := clitest.EventOrder(c, "service-stopped")+", "+clitest.EventOrder(c, "service-started"),
		"staging-migrate staging-web staging-db, staging-db staging-web staging-migrate"; got != want {
		t.Errorf("stopped, started = %s; want %s", got, want)
	}
	out, errOut, err := clitest.RunWithStreams(t, "restart --yes --wait 0 -o json")
	if got := strings.Join(strings.Fields(out), ""); err != nil || got != `{"restarted":"staging-db"}{"restarted":"staging-web"}` ||
		!strings.Contains(errOut, "staging-migrate runs once") {
		t.Errorf("restart: %v\n%s%s", err, out, errOut)
	}
	clitest.WantRejected(t, "restart -p staging --wait 1ms", "not restarted: staging-web")
	if _, _, err := clitest.RunWithStreams(t, "stop -p '' --yes"); err == nil || !strings.Contains(err.Error(), "no project was chosen") {
		t.Errorf("stop without a project: %v", err)
	}
}

func TestStopAndStartWaitForContainers(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.Deploy("db", appspec.ScopeCluster, "data")
	c.Start("db", 1, "n2")
	clitest.WantRejected(t, "stop other", "no such service")
	clitest.WantRejected(t, "stop db --wait -1s", "--wait -1s")
	clitest.WantRejected(t, "stop db --wait 200ms", "has not stopped")
	if sv, _ := c.View().Service("db"); !sv.Stopped {
		t.Fatal("the service is not marked as stopped")
	}
	stopped := c.RunInBackground("stop db")
	c.RemoveContainers("db")
	if out, err := stopped(); err != nil || !strings.Contains(out, "is stopped") {
		t.Fatalf("stop = %q, %v", out, err)
	}

	clitest.WantOutput(t, "start db --wait 0", "is starting")
	c.Start("db", 1, "n2")
	clitest.WantRejected(t, "start db --wait 200ms", "no container that has stayed healthy")
	c.Commit(fsm.SetStatus{Row: c.Row("db", 1).Row(), Status: true, Reason: "healthy"})
	clitest.WantOutput(t, "start db", "service db is running")
}
