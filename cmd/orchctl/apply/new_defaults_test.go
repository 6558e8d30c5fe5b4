package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestPlanSaysThatProtectionsAwaitTheUpgrade(t *testing.T) {
	const note = "protections await 'orchctl upgrade --finish'"
	for level, want := range map[int]int{fsm.SafeDefaultsLevel - 1: 1, fsm.SafeDefaultsLevel: 0} {
		_, enter := serveForDirectories(t, level)
		enter("shop", "services: {web: {image: shop}, worker: {image: shop}}")

		if out := clitest.MustRun(t, "apply", "--dry-run"); strings.Count(out, note) != want {
			t.Errorf("level %d: want the note %d times in:\n%s", level, want, out)
		}
	}
}
