package export

import (
	"bytes"
	"reflect"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

func TestRestoreIsOneDeploymentOfEachProject(t *testing.T) {
	old := newState(t, oldCluster, "n1")
	for _, name := range []string{"a", "b"} {
		old.deploy(service("blog", "blog-"+name))
		old.deploy(service("shop", "shop-"+name))
	}
	for done, total := 0, 1; done <= total; done++ {
		s := newState(t, "ffff0000", "x")
		commands := s.plan(old, api.ClusterRestoreRequest{}).commands()
		total = len(commands)
		s.do(commands[:done]...)
		s.do(s.plan(old, api.ClusterRestoreRequest{}).commands()...)
		for _, project := range []string{"blog", "shop"} {
			if got := s.History(project).Deployments; len(got) != 1 || len(got[0].Services) != 2 {
				t.Errorf("repeated after %d commands: deployments of %s = %+v, want one of both services",
					done, project, got)
			}
		}
	}

	var saved bytes.Buffer // as a node saves its view
	if err := fsm.WriteSnapshot(&saved, old.State); err != nil {
		t.Fatal(err)
	}
	if v, err := fsm.ReadSnapshot(&saved); err != nil || !reflect.DeepEqual(v.Histories, old.Histories) {
		t.Errorf("saved view = %+v, %v; want the histories %+v", v, err, old.Histories)
	}
}
