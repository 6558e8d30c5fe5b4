package plan

import (
	"strings"
	"testing"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestStoredRestoreHintIsNeverAdvised(t *testing.T) {
	s := newShop(t, shoptest.Spec("web", "web:1"))
	attachment := appspec.Attachment{Database: "main", RestoreHint: "orchctl down -p {time} -p blog --volumes"}
	s.Do(fsm.SetEnv{Request: "attach", By: "ci", Services: []fsm.ServiceEnv{{Service: "web", Base: 1,
		Values: map[string]string{"URL": "url"}, Attachments: map[string]appspec.Attachment{"URL": attachment}}}})
	s.Succeed("web")
	now := s.failAttachedMigration(0)
	v := *s.View()
	for _, scope := range []fsm.UserScope{"", "shop"} {
		v.Trust.Users = []fsm.User{{Name: "ci", Projects: scope}}
		advice := FailureAdvice(&v, "shop", now)
		wantParts(t, "advice", advice, "'orchctl postgres restore --database main --at 2026-05-01T09:59:59Z'")
		warns := strings.Contains(advice, "a scoped user attached it")
		if strings.Contains(advice, "blog") || warns != (scope != "") {
			t.Errorf("scope %q: advice = %q, want no hint, and a warning only of a scoped user", scope, advice)
		}
	}
}
