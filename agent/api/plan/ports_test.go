package plan

import (
	"reflect"
	"slices"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPlanAnnouncesPortMoves(t *testing.T) {
	db := privateSpec("db")
	db.Rollout.Order = appspec.StopFirst
	v := applyAll(t, fsm.PutService{Spec: db}, fsm.PutService{Spec: privateSpec("app")},
		fsm.Place{Service: "db", Number: 1, Node: "n1", Port: 8000},
		fsm.Place{Service: "app", Number: 1, Node: "n1", Port: 8001}, fsm.Place{Service: "app", Number: 2, Node: "n1", Port: 8002})

	p := Service(v, privateSpec("web", 8000, 8001), fsm.Image{}, false, parseAllow)
	if want := []PlanPortMove{{"app", 1, 8001, false}, {"db", 1, 8000, true}}; !slices.Equal(p.PortMoves, want) {
		t.Errorf("moves = %+v, want %+v", p.PortMoves, want)
	}
	p = Service(v, privateSpec("app", 8001, 8003), fsm.Image{}, false, parseAllow)
	if planActions(p) != "3:stand-in 1:renew 2:keep" || p.Rows[0].Port != 8004 || p.Pause || len(p.PortMoves) > 0 {
		t.Errorf("plan = %+v, want a stand-in on port 8004 while app/1 moves", p)
	}
	db.Ports = privateSpec("db", 8000).Ports
	if p = Service(v, db, fsm.Image{}, false, parseAllow); planActions(p) != "1:renew" || !p.Pause {
		t.Errorf("plan = %+v, want db/1 renewed with a pause", p)
	}
}

func TestPlanWarnsOfStaleAliases(t *testing.T) {
	spec := func(project, name string, aliases ...string) appspec.Spec {
		s := privateSpec(name)
		s.Project, s.Aliases, s.DefaultsLevel = project, aliases, appspec.ComposeLevel
		return s
	}
	earlier := spec("shop", "earlier")
	earlier.DefaultsLevel = 0
	v := applyAll(t, fsm.PutService{Spec: spec("blog", "cache")}, fsm.PutService{Spec: earlier},
		fsm.PutService{Spec: spec("shop", "mysql", "db")}, fsm.PutService{Spec: spec("shop", "mysql")},
		fsm.Place{Service: "earlier", Number: 1, Node: "n1", Port: 8000}, fsm.Place{Service: "mysql", Number: 1, Node: "n1", Port: 8001})
	got := Service(v, spec("shop", "store", "db", "cache", "fresh"), fsm.Image{}, false, parseAllow).StaleAliases
	if want := []PlanStaleAlias{{"db", "mysql", []string{"earlier", "mysql"}}, {"cache", "cache", []string{"earlier"}}}; !reflect.DeepEqual(got, want) {
		t.Errorf("stale aliases = %+v, want %+v", got, want)
	}
}

func privateSpec(name string, ports ...int) appspec.Spec {
	spec := appspec.Spec{Name: name, Image: "x", Private: true}.WithDefaults()
	for _, p := range ports {
		spec.Ports = append(spec.Ports, appspec.PublishedPort{Public: p, Container: 80})
	}
	return spec
}
