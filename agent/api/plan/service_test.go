package plan

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func planActions(p Plan) string {
	var out []string
	for _, r := range p.Rows {
		out = append(out, fmt.Sprintf("%d:%s", r.Number, r.Action))
	}
	return strings.Join(out, " ")
}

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

func TestPlanOf(t *testing.T) {
	base := appspec.Spec{Name: "acts", Image: "acts:1"}.WithDefaults()
	v := applyAll(t, fsm.PutService{Spec: base}, fsm.Place{Service: "acts", Number: 1, Node: "n1", Port: 8000})
	with := func(f func(*appspec.Spec)) appspec.Spec {
		s := base
		f(&s)
		return s
	}
	for name, c := range map[string]struct {
		spec    appspec.Spec
		restart bool
		idle    bool
		changes []Change
		rows    string
	}{
		"the same":      {base, false, true, []Change{}, "1:keep"},
		"restart":       {base, true, false, []Change{}, "2:stand-in 1:renew"},
		"another image": {with(func(s *appspec.Spec) { s.Image = "acts:2" }), false, false, []Change{{"image", "acts:1", "acts:2"}}, "2:stand-in 1:renew"},
		"routes":        {with(func(s *appspec.Spec) { s.Routes = []string{"/a"} }), false, false, []Change{{"routes", `["/"]`, `["/a"]`}}, "1:keep"},
		"scale":         {with(func(s *appspec.Spec) { s.Scale.Max = 20 }), false, false, []Change{{"scale.max", "10", "20"}}, "1:keep"},
		"a secret":      {with(func(s *appspec.Spec) { s.Env = map[string]string{"KEY": "hunter2"} }), false, false, []Change{{"env.KEY", "", "(new value)"}}, "2:stand-in 1:renew"},
		"a new service": {with(func(s *appspec.Spec) { s.Name, s.Scale.Min = "web", 2 }), false, false, []Change{}, "1:place 2:place"},
	} {
		p := Service(v, c.spec, fsm.Image{}, c.restart, parseAllow)
		if p.Idle() != c.idle || !slices.Equal(p.Changes, c.changes) || planActions(p) != c.rows {
			t.Errorf("%s: %+v, rows %s", name, p, planActions(p))
		}
	}
}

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

func TestPlanLeavesOutAStoppingStandIn(t *testing.T) {
	s := newShop(t)
	s.Do(fsm.Place{Service: "web", Number: 2, Node: "n1", Port: 8010, StandIn: true})
	s.Do(fsm.Drain{Row: s.View().Rows("web")[1].Row(), Deadline: 1e9})
	rows := Service(s.View(), shoptest.Spec("web", "web:2"), fsm.Image{}, false, nil).Rows
	if len(rows) != 2 || rows[0].Action != "stand-in" || rows[1].Number != 1 {
		t.Errorf("rows = %+v, want a new stand-in and container 1", rows)
	}
}
