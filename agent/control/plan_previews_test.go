package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// stateWithPreviews has previews with three services each. The nth expires at time n.
func stateWithPreviews(n int) *fsm.State {
	v := &fsm.State{Level: fsm.NewestLevel, Projects: []fsm.Project{{Name: "shop"}}, ACME: fsm.ACME{Directory: "https://acme.example"}}
	for i := 1; i <= n; i++ {
		name := fmt.Sprintf("%03d", i)
		v.Projects = append(v.Projects, fsm.Project{Name: "shop-" + name, Isolated: true, Preview: fsm.Preview{Parent: "shop", Name: name, Expires: int64(i)}})
		for _, service := range []string{"api", "db", "web"} {
			spec := appspec.Spec{Name: "shop-" + name + "-" + service, Project: "shop-" + name, Hosts: []string{name + "-shop.example"}}
			v.Services = append(v.Services, fsm.Service{Name: spec.Name, Spec: spec, Decision: fsm.Decision{Desired: 1}, Revisions: []fsm.Revision{{Number: 1, Spec: spec}}})
		}
	}
	return v
}

func TestPreviewsAreRemovedStepByStep(t *testing.T) {
	v := stateWithPreviews(4)
	v.Projects[1].Preview.Removing, v.Projects[2].Preview.Removing, v.Services = true, true, v.Services[3:]
	var got []fsm.Command
	for _, a := range planPreviewRemovals(v, 3) {
		got = append(got, a.Command)
	}
	if want := []fsm.Command{fsm.PurgePreview{Project: "shop-001"}, fsm.RemovePreview{Parent: "shop", Name: "003", Expired: 3}}; !slices.Equal(got, want) {
		t.Errorf("plan = %+v, want %+v", got, want)
	}
}

func TestOtherCertificatesAreOrderedBeforeThoseOfPreviews(t *testing.T) {
	v := stateWithPreviews(5)
	v.Services = append(v.Services, fsm.Service{Name: "web", Spec: appspec.Spec{Project: "shop", Hosts: []string{"www.other"}}})
	want := func(names string) {
		t.Helper()
		if orders, _, _ := planCertificates(v, 1000); strings.Join(orders, " ") != names {
			t.Errorf("orders = %q, want %q", orders, names)
		}
	}
	want("www.other")
	v.Certificates = []fsm.Certificate{{Names: []string{"www.other"}, RetryAt: 2000}}
	want("001-shop.example 002-shop.example 003-shop.example")
	v.Certificates = slices.Insert(v.Certificates, 0, fsm.Certificate{Names: []string{"*.example"}, Uploaded: true, Pair: fsm.KeyPair{Until: 1e12}})
	want("")
}

func TestBrokenPreviewDoesNotHoldUpAReboot(t *testing.T) {
	v := stateWithPreviews(1)
	v.Services[0].Task = fsm.Task{Phase: fsm.Running, Node: "a"}
	if missing, work := missingContainers(v), unfinishedWork(v, "a"); len(missing) > 0 || work != "" {
		t.Errorf("the reboot waits for %v and %q", missing, work)
	}
	v.Projects[1].Preview = fsm.Preview{}
	if missing, work := missingContainers(v), unfinishedWork(v, "a"); len(missing) == 0 || work == "" {
		t.Errorf("for another project, the reboot waits for only %v and %q", missing, work)
	}
}

func TestBrokenPreviewDoesNotHoldUpADrain(t *testing.T) {
	c := newPreviewCluster(t, 4096, 4096)
	c.up("a", 100)
	c.run(time.Minute)
	node := c.Containers[0].Node
	c.do(fsm.DrainNode{ID: node, Deadline: c.Stamp + time.Hour.Milliseconds()})
	for range 2 { // before and after the replacement is placed
		if plan := planPreviewEvictions(c.State, c.Stamp); len(plan) > 0 {
			t.Fatalf("plan = %+v, want none while the container can move", plan)
		}
		for _, a := range planRows(c.State, c.Stamp) {
			c.do(a.Command)
		}
	}
	standIn := c.Containers[1]
	c.do(fsm.Observe{Service: standIn.Service, Number: standIn.Number, Generation: standIn.Generation, Node: standIn.Node, Phase: fsm.Stopped})
	c.Stamp += 10 * time.Minute.Milliseconds()
	for _, a := range planPreviewEvictions(c.State, c.Stamp) {
		c.do(a.Command)
	}
	if p, _ := c.Project("shop-a"); !p.Preview.Sleep.Asleep {
		t.Fatalf("the preview stays awake, although %q", DrainObstacles(c.State, node, c.Stamp))
	}
	c.run(time.Minute)
	c.do(fsm.UsePreview{Project: "shop-a"})
	if c.run(time.Minute); len(c.Containers) != 1 || c.Containers[0].Node == node {
		t.Errorf("containers = %+v, want one on the other node", c.Containers)
	}
}

func BenchmarkPlanPreviewRemovals(b *testing.B) {
	v := stateWithPreviews(100)
	for b.Loop() {
		planPreviewRemovals(v, 0)
	}
}
