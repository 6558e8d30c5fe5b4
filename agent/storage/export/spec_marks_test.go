package export

import (
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestMarksReturnWithARestore(t *testing.T) {
	old, marks := newState(t, oldCluster, "n1"), appspec.SpecMarks{Compose: true, GuessedCheck: true}
	old.do(fsm.PutService{Spec: service("shop", "web"), Marks: marks})
	s, _ := restore(t, exportOf(old.State))
	if web, _ := s.Service("web"); web.Newest().Marks != marks {
		t.Errorf("marks = %+v, want %+v", web.Newest().Marks, marks)
	}
}
