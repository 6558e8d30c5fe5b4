package api

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"orch/fsm"
)

// applyAll returns the state of a new one-node cluster after the commands.
func applyAll(t *testing.T, commands ...fsm.Command) *fsm.State {
	t.Helper()
	v := &fsm.State{}
	setup := []fsm.Command{fsm.InitCluster{ClusterID: "c", Level: fsm.NewestLevel}, fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r", APIAddr: "a"}}}
	for _, c := range append(setup, commands...) {
		var err error
		if v, _, err = fsm.Apply(v, v.Applied+1, 1, v.Stamp+1000, c); err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
	}
	return v
}

func privateSpec(name string, ports ...int) fsm.Spec {
	spec := fsm.Spec{Name: name, Image: "x", Private: true}.WithDefaults()
	for _, p := range ports {
		spec.Ports = append(spec.Ports, fsm.PublishedPort{Public: p, Container: 80})
	}
	return spec
}

func TestPlanAnnouncesPortMoves(t *testing.T) {
	db := privateSpec("db")
	db.Rollout.Order = fsm.StopFirst
	v := applyAll(t, fsm.PutService{Spec: db}, fsm.PutService{Spec: privateSpec("app")},
		fsm.Place{Service: "db", Number: 1, Node: "n1", Port: 8000},
		fsm.Place{Service: "app", Number: 1, Node: "n1", Port: 8001}, fsm.Place{Service: "app", Number: 2, Node: "n1", Port: 8002})

	p := PlanOf(v, privateSpec("web", 8000, 8001), fsm.Image{}, false)
	if want := []PlanPortMove{{"app", 1, 8001, false}, {"db", 1, 8000, true}}; !slices.Equal(p.PortMoves, want) {
		t.Errorf("moves = %+v, want %+v", p.PortMoves, want)
	}
	p = PlanOf(v, privateSpec("app", 8001, 8003), fsm.Image{}, false)
	if planActions(p) != "3:stand-in 1:renew 2:keep" || p.Rows[0].Port != 8004 || p.Pause || len(p.PortMoves) > 0 {
		t.Errorf("plan = %+v, want a stand-in on port 8004 while app/1 moves", p)
	}
	db.Ports = privateSpec("db", 8000).Ports
	if p = PlanOf(v, db, fsm.Image{}, false); planActions(p) != "1:renew" || !p.Pause {
		t.Errorf("plan = %+v, want db/1 renewed with a pause", p)
	}
}

func TestPlanWarnsOfStaleAliases(t *testing.T) {
	spec := func(project, name string, aliases ...string) fsm.Spec {
		s := privateSpec(name)
		s.Project, s.Aliases, s.DefaultsLevel = project, aliases, fsm.ComposeLevel
		return s
	}
	earlier := spec("shop", "earlier")
	earlier.DefaultsLevel = 0
	v := applyAll(t, fsm.PutService{Spec: spec("blog", "cache")}, fsm.PutService{Spec: earlier},
		fsm.PutService{Spec: spec("shop", "mysql", "db")}, fsm.PutService{Spec: spec("shop", "mysql")},
		fsm.Place{Service: "earlier", Number: 1, Node: "n1", Port: 8000}, fsm.Place{Service: "mysql", Number: 1, Node: "n1", Port: 8001})
	got := PlanOf(v, spec("shop", "store", "db", "cache", "fresh"), fsm.Image{}, false).StaleAliases
	if want := []PlanStaleAlias{{"db", "mysql", []string{"earlier", "mysql"}}, {"cache", "cache", []string{"earlier"}}}; !reflect.DeepEqual(got, want) {
		t.Errorf("stale aliases = %+v, want %+v", got, want)
	}
}

func TestClashesWithinAFileAreFound(t *testing.T) {
	n, c := startLeader(t)
	if _, err := n.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	aliased := privateSpec("two")
	aliased.Aliases = []string{"one"}
	for want, second := range map[string]fsm.Spec{
		"service two: port 8080 belongs to service one":     privateSpec("two", 8080),
		"service two: alias one is the name of service one": aliased,
	} {
		if err := c.CheckTogether(t.Context(), []fsm.Spec{privateSpec("one", 8080), second}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}
