package failover

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestSelectNodes(t *testing.T) {
	n := func(id string, state nodeState, duration time.Duration, published bool) observation {
		return observation{
			Node: Node{ID: id, Addrs: []string{id}}, state: state, duration: duration, published: published,
			holdDown: 5 * time.Second,
		}
	}
	unknown := func(o observation) observation { o.Addrs = nil; return o }
	dead := func(o observation) observation { o.Dead = true; return o }
	a, b := n("a", stateServing, time.Minute, true), n("b", stateServing, time.Minute, true)
	for _, c := range []struct {
		what string
		all  []observation
		cuts bool
		want []string
	}{
		{"all serving", []observation{b, a}, false, []string{"a", "b"}},
		{"just became unreachable", []observation{a, n("b", stateUnreachable, time.Second, true)}, false, []string{"a", "b"}},
		{"unreachable", []observation{a, n("b", stateUnreachable, unreachableGrace, true)}, false, []string{"a"}},
		{"just became unreachable and is marked dead", []observation{a, dead(n("b", stateUnreachable, 0, true))}, false, []string{"a"}},
		{"restarting", []observation{a, n("b", stateUnresponsive, 10*time.Second, true)}, false, []string{"a", "b"}},
		{"hung", []observation{a, n("b", stateUnresponsive, unresponsiveGrace, true)}, false, []string{"a"}},
		{"leaving", []observation{a, n("b", stateLeaving, 0, true)}, false, []string{"a"}},
		{"leaving, and withdrawal would break connections", []observation{a, n("b", stateLeaving, 0, true)}, true, []string{"a", "b"}},
		{"leaving and already withdrawn", []observation{a, n("b", stateLeaving, 0, false)}, true, []string{"a"}},
		{"just recovered", []observation{a, n("b", stateServing, 4*time.Second, false)}, false, []string{"a"}},
		{"recovered", []observation{a, n("b", stateServing, 5*time.Second, false)}, false, []string{"a", "b"}},
		{"recovered but still marked dead", []observation{a, dead(n("b", stateServing, time.Minute, false))}, false, []string{"a"}},
		{
			"last node unreachable, another just recovered",
			[]observation{n("a", stateUnreachable, 0, true), n("b", stateServing, 0, false)}, false, []string{"b"},
		},
		{
			"all leaving or unreachable",
			[]observation{n("a", stateLeaving, 0, true), n("b", stateUnreachable, time.Hour, false)}, false, nil,
		},
		{"none serving", []observation{n("a", stateUnreachable, time.Hour, true), n("b", stateUnresponsive, time.Hour, true)}, false, nil},
		{"addresses unknown for long", []observation{a, unknown(b), n("c", stateUnreachable, time.Hour, true)}, false, []string{"a", "b"}},
		{
			"addresses not known yet",
			[]observation{a, unknown(n("b", stateServing, 0, false)), n("c", stateUnreachable, time.Hour, true)}, false,
			nil,
		},
		{
			"unreachable with unknown addresses",
			[]observation{a, unknown(n("b", stateUnreachable, unreachableGrace, false))}, false, []string{"a"},
		},
	} {
		if got := selectNodes(c.all, c.cuts); !slices.Equal(got, c.want) {
			t.Errorf("%s: selectNodes = %q, want %q", c.what, got, c.want)
		}
	}
}

// TestSelectionAlwaysIncludesServingNode checks all state combinations. The selection is empty,
// meaning no change, only if no node is serving.
func TestSelectionAlwaysIncludesServingNode(t *testing.T) {
	states := []nodeState{stateServing, stateLeaving, stateUnresponsive, stateUnreachable}
	times := []time.Duration{0, unreachableGrace, unresponsiveGrace}
	for i := range 1 << 16 {
		var observations []observation
		anyServing := false
		for id := range 3 {
			x := i >> (5 * id)
			o := observation{
				Node: Node{ID: fmt.Sprint(id), Addrs: []string{"x"}, Dead: i>>15 == 1}, state: states[x&3],
				duration: times[(x>>2)%3], published: x>>4&1 == 1, holdDown: time.Second,
			}
			anyServing = anyServing || o.state == stateServing
			observations = append(observations, o)
		}
		for _, cutsConns := range []bool{false, true} {
			selected := selectNodes(observations, cutsConns)
			serves := slices.ContainsFunc(observations,
				func(o observation) bool { return o.state == stateServing && slices.Contains(selected, o.ID) })
			if serves != anyServing || !anyServing && len(selected) > 0 {
				t.Fatalf("selectNodes(%+v) = %q, want a serving node if there is one, and otherwise none", observations, selected)
			}
		}
	}
}
