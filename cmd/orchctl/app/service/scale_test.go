package service_test

import (
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// applyWeb applies a Compose file whose service web has these keys.
func applyWeb(t *testing.T, keys string) string {
	t.Helper()
	clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices:\n  web: {"+keys+"}\nvolumes: {uploads: {}}\n")
	return clitest.MustRun(t, "apply", "--yes")
}

func serveAtLevel(t *testing.T, level int) *clitest.FakeLeader {
	t.Helper()
	l := clitest.ServeActs(t)
	clitest.SetLevelTo(t, l, level)
	return l
}

func wantManual(t *testing.T, l *clitest.FakeLeader, want int) {
	t.Helper()
	if sv, _ := l.View().Service("web"); sv.Manual != want {
		t.Fatalf("manual scale = %d, want %d", sv.Manual, want)
	}
}

func TestScaleOfComposeServiceHoldsUntilTheFileHasAnotherNumber(t *testing.T) {
	l := serveAtLevel(t, fsm.NewestLevel)
	applyWeb(t, "image: web:1")

	clitest.WantOutput(t, "scale web 3", "service web is set to 3 replicas")
	if revision := clitest.NewestOf(l, "web").Number; revision != 1 {
		t.Errorf("revision = %d after scale, want 1", revision)
	}

	clitest.WantText(t, applyWeb(t, "image: web:2"), "stays scaled to 3 by hand")
	clitest.MustRun(t, "rollback", "web", "--to", "1")
	clitest.MustRun(t, "restart", "web")
	wantManual(t, l, 3)

	clitest.WantText(t, applyWeb(t, "image: web:1, deploy: {replicas: 2}"), "was scaled to 3 by hand, and now gets 2")
	wantManual(t, l, 2)

	clitest.MustRun(t, "scale", "web", "1")
	wantManual(t, l, 1)
	clitest.WantOutput(t, "scale web auto", "service web is set to the 2 replicas of its file")
	wantManual(t, l, 0)
}

func TestScaleOfComposeServiceEndsWhenItGetsAVolume(t *testing.T) {
	l := serveAtLevel(t, fsm.NewestLevel)
	applyWeb(t, "image: web:1")
	clitest.MustRun(t, "scale", "web", "3")

	clitest.WantText(t, applyWeb(t, "image: web:1, volumes: ['uploads:/u']"), "and now gets 1")
	wantManual(t, l, 1)
}

func TestScaleOfComposeServiceIsRestoredFromASnapshot(t *testing.T) {
	l := serveAtLevel(t, fsm.NewestLevel)
	applyWeb(t, "image: web:1")
	clitest.MustRun(t, "scale", "web", "3")
	clitest.MustRun(t, "snapshot", "save", "shop.snap")
	clitest.MustRun(t, "service", "rm", "web", "--yes")

	clitest.MustRun(t, "snapshot", "restore", "shop.snap", "--yes")
	wantManual(t, l, 3)
}

func TestRefusalOfScaleNamesALineThatWorks(t *testing.T) {
	l := serveAtLevel(t, fsm.NewestLevel)
	applyWeb(t, "image: web:1, volumes: ['uploads:/u']")
	clitest.WantRejected(t, "scale web 3", "volume uploads allows one writer", "write 'deploy: {replicas: 3}'")
	wantManual(t, l, 0)

	applyWeb(t, "image: web:1, volumes: ['uploads:/u'], deploy: {replicas: 3}")
	clitest.MustRun(t, "scale", "web", "5")
	wantManual(t, l, 5)
}

func TestRefusalOfScaleCallsNoReaderAWriter(t *testing.T) {
	l := serveAtLevel(t, fsm.NewestLevel)
	applyWeb(t, "image: web:1, volumes: ['uploads:/u:ro']")
	clitest.WantRejected(t, "scale web 3", "only reads volume uploads", "write 'deploy: {replicas: 3}'")

	applyWeb(t, "image: web:1, volumes: ['uploads:/u:ro'], deploy: {replicas: 3}")
	clitest.MustRun(t, "scale", "web", "5")
	wantManual(t, l, 5)
}

func TestScaleKeepsTheLimitsOfAFile(t *testing.T) {
	for name, c := range map[string]struct {
		level             int
		keys, count, want string
	}{
		"a range":               {fsm.NewestLevel, "x-orch: {scale: {min: 1, max: 2, cpu: 60}}", "3", "allows 1 to 2"},
		"a one-time service":    {fsm.NewestLevel, "x-orch: {run_once: true}", "3", "allows 1 to 1"},
		"too many":              {fsm.NewestLevel, "", "501", "expected 1 to 500"},
		"an unfinished upgrade": {fsm.SafeDefaultsLevel - 1, "", "3", "until 'orchctl upgrade --finish'"},
	} {
		t.Run(name, func(t *testing.T) {
			l := serveAtLevel(t, c.level)
			applyWeb(t, "image: web:1, "+c.keys)
			clitest.WantRejected(t, "scale web "+c.count, c.want)
			wantManual(t, l, 0)
		})
	}
}

func TestScaleKeepsTheFixedNumberOfASpec(t *testing.T) {
	serveAtLevel(t, fsm.NewestLevel)
	clitest.WriteTestFile(t, "web.yaml", "{name: web, image: web:1, private: true, scale: {min: 2, max: 2}}")
	clitest.MustRun(t, "apply", "-f", "web.yaml")
	clitest.WantRejected(t, "scale web 3", "allows 2 to 2")
}
