package plan

import (
	"slices"
	"testing"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestRollbackWithDataNamesTheServicesThatWaitForADeadNode(t *testing.T) {
	labeled := shoptest.Spec("render", "render:1")
	labeled.Nodes = map[string]string{"gpu": "yes"}
	s := newShop(t, shoptest.Spec("web", "web:1"), shoptest.Spec("db", "db:1", appspec.Volume{Name: "data", Backup: &appspec.Backup{}}))

	// Deployment 2 adds three services on n3. Only the first can run elsewhere.
	s.Do(fsm.PutNode{Node: fsm.Node{ID: "n3", RaftAddr: "r3", APIAddr: "a3"}},
		fsm.LabelNode{ID: "n3", Set: labeled.Nodes})
	for i, spec := range []appspec.Spec{
		shoptest.Spec("api", "api:1"), labeled,
		shoptest.Spec("cache", "cache:1", appspec.Volume{Name: "keys", Scope: appspec.ScopeReplica}),
	} {
		s.Do(fsm.PutService{Spec: spec, Deployment: &fsm.DeploymentRequest{ID: "second", Command: fsm.CommandApply}},
			fsm.Place{Service: spec.Name, Number: 1, Node: "n3", Port: 8010 + i})
		s.Succeed(spec.Name)
	}
	s.FailMigration(s.TakeCheckpoint())

	warnings := func() []string {
		p, err := DataRollback(s.View(), "shop", 2, []string{"data"}, s.present(), parseAllow)
		if err != nil {
			t.Fatal(err)
		}
		return slices.Sorted(slices.Values(p.Warnings))
	}
	if got := warnings(); len(got) > 0 {
		t.Errorf("with all nodes: warnings = %q, want none", got)
	}

	n3, _ := s.View().Node("n3")
	s.Do(fsm.SetNodeStatus{ID: "n3", Seen: n3.Index, Status: fsm.NodeDead})

	got := warnings()
	if len(got) != 2 {
		t.Fatalf("warnings = %q, want one for cache and one for render", got)
	}
	s.wantInText(got[0], "service cache needs node n3, which is dead", "image cache:1", "waits until that node is back")
	s.wantInText(got[1], "service render needs node n3", "image render:1")
}
