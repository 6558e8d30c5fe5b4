package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func writeBeat(t *testing.T, keys string) {
	clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices:\n  beat: {image: plain, "+keys+"}\n")
}

// serveStoredBeat returns an upgraded cluster with a service from before the upgrade, which has never listened.
func serveStoredBeat(t *testing.T, keys string) *clitest.FakeLeader {
	l := clitest.ServeImageVolumes(t, fsm.ExplicitSettingsLevel-1)
	writeBeat(t, keys)
	clitest.MustRun(t, "apply")
	clitest.SetLevelTo(t, l, fsm.ExplicitSettingsLevel)

	node := l.View().Nodes[0].ID
	clitest.Propose(t, l, fsm.Place{Service: "beat", Number: 1, Node: node, Port: 8000})
	row, _ := l.View().Container("beat", 1)
	clitest.Propose(t, l, fsm.ReportListening{Node: node, Service: "beat", Number: 1, Created: row.Created,
		Listening: fsm.ListeningNever})
	return l
}

func wantBeat(t *testing.T, l *clitest.FakeLeader, isWorker bool, revision uint64) {
	t.Helper()
	sv, _ := l.View().Service("beat")
	if r := sv.Newest(); sv.IsWorker() != isWorker || r.Number != revision || r.Build != 1 {
		t.Errorf("worker = %t at revision %d of build %d, want %t at revision %d of build 1",
			sv.IsWorker(), r.Number, r.Build, isWorker, revision)
	}
}

func TestUnchangedApplyMakesAStoredServiceAWorker(t *testing.T) {
	l := serveStoredBeat(t, "command: [beat]")

	clitest.WantOutput(t, "apply --dry-run", "nothing changes", "it is a worker")
	wantBeat(t, l, false, 1)

	clitest.MustRun(t, "apply")
	wantBeat(t, l, true, 1)
	clitest.WantOutput(t, "describe beat", "worker:", "start-first")

	if out := clitest.MustRun(t, "apply"); strings.Contains(out, "worker") {
		t.Errorf("a repeated apply has a note:\n%s", out)
	}
}

func TestPlanOfAWorkerHasNoStandInAndNoPause(t *testing.T) {
	serveStoredBeat(t, "command: [beat]")
	writeBeat(t, "command: [beat, --new]")

	out := clitest.MustRun(t, "apply", "--dry-run", "--verbose")
	clitest.WantText(t, out, "it is a worker", "stopped first", "x-orch: {rollout: {order: start-first}}")
	if strings.Contains(out, "starts first") || strings.Contains(out, "requests wait") {
		t.Errorf("the plan has a stand-in or a pause:\n%s", out)
	}
}

func TestStartFirstKeepsAServiceFromBeingAWorker(t *testing.T) {
	for _, keys := range []string{
		"deploy: {update_config: {order: start-first}}",
		"x-orch: {rollout: {order: start-first}}",
	} {
		l := serveStoredBeat(t, keys)
		wantBeat(t, l, false, 1)

		clitest.MustRun(t, "apply", "--yes")
		wantBeat(t, l, false, 2)
		clitest.WantOutput(t, "get beat", "order: start-first")

		writeBeat(t, "")
		clitest.MustRun(t, "apply", "--yes")
		wantBeat(t, l, true, 3)
	}
}

func TestLongerGracePeriodReplacesNoContainer(t *testing.T) {
	l := serveStoredBeat(t, "")
	writeBeat(t, "stop_grace_period: 1m")

	clitest.WantOutput(t, "apply --yes", "keeping 1 container", "when Docker shuts down", "orchctl restart beat")
	wantBeat(t, l, true, 2)
}
