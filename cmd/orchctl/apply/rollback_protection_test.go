package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestAtomicSaysWhichProtectionsStay(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	clitest.WriteTestFile(t, "web.yaml", "{name: web, project: shop, image: 'app:2', allow: [10.0.0.0/8]}")
	result := c.RunInBackground("apply -f web.yaml --yes --atomic --wait 1m")
	c.WaitForRevision("web", 2)
	c.EndRollouts(fsm.Failed, "web")
	c.WaitForRevision("web", 3)
	c.EndRollouts(fsm.Good, "web")

	out, err := result()

	clitest.WantError(t, err, "was rolled back to deployment 1")
	clitest.WantText(t, strings.Join(strings.Fields(out), " "), "until an apply changes them: allow")
	if strings.Contains(out, "if this update fails") {
		t.Errorf("the plan warns that a rollback would remove allow:\n%s", out)
	}
	if spec := clitest.NewestOf(c.FakeLeader, "web").Spec; spec.Image != "web:1" || len(spec.Allow) != 1 {
		t.Errorf("spec = %+v, want web:1 with allow", spec)
	}
}
