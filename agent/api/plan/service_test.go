package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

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
