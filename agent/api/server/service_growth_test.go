package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"runtime"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// largeProject is a node with an isolated project, in which each of three deployments has changed every service.
type largeProject struct {
	*fakeNode
	tb          testing.TB
	handler     http.Handler
	specs       []appspec.Spec
	schedulings int
}

func newLargeProject(tb testing.TB, services int) *largeProject {
	p := &largeProject{fakeNode: &fakeNode{Store: fsm.NewStore(), isLeader: true}, tb: tb}
	admin := func(*http.Request) api.Identity { return api.Identity{Name: "root", Role: fsm.RoleAdmin} }
	p.handler = newTestServer(p, WithIdentify(admin)).routes()
	p.commit(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
	p.commit(fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r1", APIAddr: "a1"}})

	for i := range services {
		name := fmt.Sprint("s", i)
		spec := appspec.Spec{Name: name, Image: "app", Project: "shop", Hosts: []string{name + ".example"},
			Networks: appspec.Networks{{Name: "back"}}, DefaultsLevel: appspec.ComposeLevel}
		p.specs = append(p.specs, spec.WithDefaults())
	}

	for revision := uint64(1); revision <= 3; revision++ {
		request := &fsm.DeploymentRequest{ID: fmt.Sprint(revision), Command: fsm.CommandApply}
		for i := range p.specs {
			spec := &p.specs[i]
			spec.Env = map[string]string{"RELEASE": request.ID}
			p.commit(fsm.PutService{Spec: *spec, IsolateNew: true, Deployment: request})
			p.commit(fsm.EndRollout{Service: spec.Name, Revision: revision, Outcome: fsm.Good})
		}
	}

	for i, spec := range p.specs {
		p.commit(fsm.Place{Service: spec.Name, Number: 1, Node: "n1", Port: appspec.MinPort + i})
	}
	return p
}

func (p *largeProject) UnplacedRows(*fsm.State) map[string]fsm.Container {
	p.schedulings++
	return nil
}

func (p *largeProject) commit(c fsm.Command) {
	if _, err := p.ProposeHere(p.tb.Context(), c); err != nil {
		p.tb.Fatalf("%T: %v", c, err)
	}
}

func (p *largeProject) request(route string, body any) []byte {
	text, err := json.Marshal(body)
	if err != nil {
		p.tb.Fatal(err)
	}

	response := requestAs(p.handler, "", route+" "+string(text))
	if response.Code != http.StatusOK {
		p.tb.Fatalf("%s: status %d: %s", route, response.Code, response.Body)
	}
	return response.Body.Bytes()
}

func (p *largeProject) planUnchanged() {
	for _, spec := range p.specs {
		var plan api.Plan
		if err := json.Unmarshal(p.request("POST /v1/plan", spec), &plan); err != nil || !plan.Idle() {
			p.tb.Fatalf("plan = %+v, %v; want no change", plan, err)
		}
	}
}

// planOneChange makes the requests that only the changed service of an apply needs.
func (p *largeProject) planOneChange() {
	spec := p.specs[0]
	spec.Env = map[string]string{"RELEASE": "next"}
	p.request("POST /v1/plan", spec)
	p.request("POST /v1/check", []api.CheckedSpec{{Spec: spec}})
}

func (p *largeProject) listDeployments() { p.request("GET /v1/projects/shop/deployments", nil) }

var largeProjectWork = map[string]func(*largeProject){
	"unchanged":  (*largeProject).planUnchanged,
	"one change": (*largeProject).planOneChange,
	"history":    (*largeProject).listDeployments,
}

func allocatedBytes(f func()) uint64 {
	var before, after runtime.MemStats
	f() // fills the caches of the encoders
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestRequestsAllocateInProportionToServices(t *testing.T) {
	testutil.WithoutRace(t)
	small, large := newLargeProject(t, 20), newLargeProject(t, 200)

	for name, work := range largeProjectWork {
		few := allocatedBytes(func() { work(small) })
		many := allocatedBytes(func() { work(large) })
		if many > 13*few {
			t.Errorf("%s: %d bytes for 20 services and %d for 200, want about ten times as many", name, few, many)
		}
	}
}

func TestOnlyPlansThatNeedANodeRunTheScheduler(t *testing.T) {
	p := newLargeProject(t, 3)

	p.planUnchanged()
	if p.schedulings != 0 {
		t.Errorf("unchanged services ran the scheduler %d times, want 0", p.schedulings)
	}

	p.planOneChange()
	if p.schedulings != 1 {
		t.Errorf("a changed service ran the scheduler %d times, want 1", p.schedulings)
	}

	p.commit(fsm.ManualScale{Service: "s1", Count: 2})
	p.planUnchanged()
	if p.schedulings != 2 {
		t.Errorf("an unchanged service that lacks a container ran the scheduler %d times, want 1", p.schedulings-1)
	}

	spec := p.specs[0]
	spec.Scale.Max = 9
	p.request("POST /v1/plan", spec)
	if p.schedulings != 3 {
		t.Errorf("a higher scale.max ran the scheduler %d times, want 1", p.schedulings-2)
	}
}

func BenchmarkLargeProject(b *testing.B) {
	for _, services := range []int{20, 200, fsm.MaxServiceAddress} {
		p := newLargeProject(b, services)
		for name, work := range largeProjectWork {
			b.Run(fmt.Sprint(name, "/", services), func(b *testing.B) {
				p.tb = b
				b.ReportAllocs()
				for b.Loop() {
					work(p)
				}
			})
		}
	}
}
