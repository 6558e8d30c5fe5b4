package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestPlanShowsStopFirstOfStatefulImages(t *testing.T) {
	clitest.ServeImageVolumes(t, fsm.NewestLevel)
	for keys, want := range map[string]bool{
		"image: 'redis:7'": true,
		"image: 'redis:7', x-orch: {rollout: {order: start-first}}": false,
		"image: unknown": false,
	} {
		clitest.WriteTestFile(t, "compose.yaml", "services: {queue: {"+keys+"}}\n")
		if out := clitest.MustRun(t, "apply", "--dry-run"); strings.Contains(out, "replaced stop-first") != want {
			t.Errorf("%s: want stop-first in the plan: %t\n%s", keys, want, out)
		}
	}
}
