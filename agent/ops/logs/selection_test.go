package logs

import (
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestRemovedServiceOfAnOpenedBackupNeedsItsProject(t *testing.T) {
	v := &fsm.State{
		Projects: []fsm.Project{{Name: "shop-b", Preview: fsm.Preview{Parent: "shop", OpenedBackup: true}}},
		Services: []fsm.Service{{Name: "current", Spec: appspec.Spec{Project: "shop-b"}}},
	}
	for _, c := range []struct {
		service, project string
		want             bool
	}{{"removed", "", false}, {"removed", "shop-b", true}, {"current", "", true}} {
		s := selection{LogSearch: api.LogSearch{Sources: []string{c.service}, Project: c.project}}
		if _, got := s.matchingSources(v, c.service, "shop-b"); got != c.want {
			t.Errorf("%s in project %q: selected = %v, want %v", c.service, c.project, got, c.want)
		}
	}
}
