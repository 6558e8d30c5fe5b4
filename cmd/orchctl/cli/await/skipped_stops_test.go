package await_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestRolloutNamesSkippedStopAndStopWaitsForIt(t *testing.T) {
	c := clitest.ServeShop(t)
	c.Start("web", 1, "n1")
	c.Commit(fsm.Drain{Row: c.Row("web", 1).Row()})
	c.Commit(fsm.Stop{Row: c.Row("web", 1).Row()})
	c.Commit(fsm.SkipStop{Row: c.Row("web", 1).Row()})

	result := c.RunInBackground("restart web --wait 30s")
	c.WaitForState(func(v *fsm.State) bool {
		web, _ := v.Service("web")
		return web.Newest().Restart != ""
	})
	c.Start("web", 2, "n2")
	c.EndRollouts(fsm.Good, "web")

	if out, err := result(); err != nil || !strings.Contains(out, "the old container web/1 may still run on n1") {
		t.Errorf("error = %v, want success with a warning; output:\n%s", err, out)
	}

	if out, err := c.RunInBackground("stop web --wait 200ms")(); err == nil || !strings.Contains(err.Error(), "web/1") {
		t.Errorf("error = %v, want stop to wait for web/1; output:\n%s", err, out)
	}
}
