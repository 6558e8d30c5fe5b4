package control

import (
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestAutomaticRollbackSaysThatASiteStaysClosed(t *testing.T) {
	for level, staysClosed := range map[int]bool{fsm.SafeDefaultsLevel - 1: false, fsm.SafeDefaultsLevel: true} {
		c := newLifecycleCluster(t, appspec.Spec{Name: "web", Image: "web:1"})
		c.apply(fsm.SetLevel{Level: level, Seen: c.s.Applied})
		c.advance(time.Minute)

		c.unhealthy["web"] = true
		c.deploy(appspec.Spec{Name: "web", Image: "web:2", Private: true})
		c.advance(time.Minute)

		sv, _ := c.s.Service("web")
		failed := sv.Revisions[1]
		saysSo := strings.Contains(failed.Reason, "keeps private, so the earlier hosts and ports stay closed")
		if failed.Outcome != fsm.Failed || sv.Spec.Private != staysClosed || saysSo != staysClosed {
			t.Errorf("level %d: the update is %s (%s), private = %t, want private and a reason that says so: %t",
				level, failed.Outcome, failed.Reason, sv.Spec.Private, staysClosed)
		}
	}
}
