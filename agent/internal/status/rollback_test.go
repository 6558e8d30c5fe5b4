package status

import (
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/internal/fixture"
	"orch/fsm"
)

func TestUnfinishedRollbackIsTheOnlyImpairmentAndIsNotifiedLate(t *testing.T) {
	web := fixture.ShopSpec("web", "web:1")
	web.DependsOn = map[string]string{"db": fsm.ConditionHealthy}
	s := fixture.NewShop(t)
	s.Do(fsm.PutService{Spec: web})
	s.FailMigration(s.Checkpoint())
	s.Do(fsm.BeginDataRollback{Project: "shop", To: 1, Base: 3})
	index := s.View().Applied
	s.Do(fsm.StopService{Service: "web", Stopped: true, Rollback: index},
		fsm.StopService{Service: "db", Stopped: true, Rollback: index})
	v := *s.View()
	v.Containers = nil

	if _, down := describeServices(&v, v.Stamp); len(down) > 0 {
		t.Errorf("services that are down = %+v, want none", down)
	}
	nodes := map[string]api.NodeProblems{"n1": {}, "n2": {}}
	for after, expected := range map[time.Duration]bool{time.Minute: true, usualRollbackTime: false} {
		got := observeProblems(&v, nodes, v.Stamp+after.Milliseconds()).Problems
		if len(got) != 1 || got[0].Key != "rollback:shop" || got[0].Expected != expected {
			t.Errorf("problems after %s = %+v, want only the rollback, with Expected = %t", after, got, expected)
		}
	}
}
