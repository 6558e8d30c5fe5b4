package server

import (
	"reflect"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestIsolationPlanMergesTheCallsOfAllNodes(t *testing.T) {
	v := &fsm.State{Level: fsm.ProjectLevel}
	for _, spec := range []appspec.Spec{
		{Name: "db", Project: "shop", Private: true, SharedWith: []string{"reports"}},
		{Name: "web", Project: "shop", Hosts: []string{"shop.example"}, Ports: []appspec.PublishedPort{{Public: 2222, Container: 22}}},
		{Name: "mail", Project: "blog", Private: true},
	} {
		v = plan.StateWithSpec(v, spec.WithDefaults())
	}
	shop, _ := v.Project("shop")
	after, err := plan.Try(v, fsm.PutProject{Name: "shop", Isolated: true, Base: shop.Index})
	if err != nil {
		t.Fatal(err)
	}
	early, late := time.Unix(1, 0), time.Unix(2, 0)
	got := isolationPlan(v, after, shop, api.Calls{Calls: []api.Call{
		{Caller: "mail", CallerProject: "blog", Callee: "db", Last: late, Open: 1},
		{Caller: "web", CallerProject: "shop", Callee: "mail", Last: early},
		{Caller: "web", CallerProject: "shop", Callee: "db", Last: late},
		{Caller: "web", CallerProject: "shop", Callee: "deleted", Last: late},
		{Caller: "export", CallerProject: "reports", Callee: "db", Last: late},
		{Caller: "mail", CallerProject: "blog", Callee: "db", Last: early, Open: 2},
	}})
	want := []api.Call{
		{Caller: "mail", CallerProject: "blog", Callee: "db", CalleeProject: "shop", Last: late, Open: 3, Allow: "shared_with: [reports, blog]"},
		{Caller: "web", CallerProject: "shop", Callee: "mail", CalleeProject: "blog", Last: early, Allow: "shared_with: [shop]"},
	}
	if !reflect.DeepEqual(got.Cut.Calls, want) {
		t.Errorf("cut = %+v, want %+v", got.Cut.Calls, want)
	}
	if want := map[string][]string{"web": {"shop.example /", "port 2222"}}; !reflect.DeepEqual(got.Public, want) {
		t.Errorf("public = %v, want %v", got.Public, want)
	}
}
