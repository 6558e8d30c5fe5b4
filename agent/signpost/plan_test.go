package signpost

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestSelectNodes(t *testing.T) {
	n := func(id string, is nodeState, since time.Duration, in bool) observation {
		return observation{Node: Node{ID: id, To: []string{id}}, Is: is, For: since, In: in, Pause: 5 * time.Second}
	}
	unknown := func(s observation) observation { s.To = nil; return s }
	dead := func(s observation) observation { s.Dead = true; return s }
	a, b := n("a", stateServing, time.Minute, true), n("b", stateServing, time.Minute, true)
	for _, c := range []struct {
		what string
		all  []observation
		cuts bool
		want []string
	}{
		{"all is well", []observation{b, a}, false, []string{"a", "b"}},
		{"lost just now", []observation{a, n("b", stateUnreachable, time.Second, true)}, false, []string{"a", "b"}},
		{"lost", []observation{a, n("b", stateUnreachable, unreachableGrace, true)}, false, []string{"a"}},
		{"lost just now, as the cluster says too", []observation{a, dead(n("b", stateUnreachable, 0, true))}, false, []string{"a"}},
		{"begins anew", []observation{a, n("b", stateUnresponsive, 10*time.Second, true)}, false, []string{"a", "b"}},
		{"hangs", []observation{a, n("b", stateUnresponsive, unresponsiveGrace, true)}, false, []string{"a"}},
		{"goes", []observation{a, n("b", stateLeaving, 0, true)}, false, []string{"a"}},
		{"goes, and has connections", []observation{a, n("b", stateLeaving, 0, true)}, true, []string{"a", "b"}},
		{"goes, and was out", []observation{a, n("b", stateLeaving, 0, false)}, true, []string{"a"}},
		{"back just now", []observation{a, n("b", stateServing, 4*time.Second, false)}, false, []string{"a"}},
		{"back", []observation{a, n("b", stateServing, 5*time.Second, false)}, false, []string{"a", "b"}},
		{"back, but not for the cluster", []observation{a, dead(n("b", stateServing, time.Minute, false))}, false, []string{"a"}},
		{"the last one is lost, another is just back", []observation{n("a", stateUnreachable, 0, true), n("b", stateServing, 0, false)}, false, []string{"b"}},
		{"all goes", []observation{n("a", stateLeaving, 0, true), n("b", stateUnreachable, time.Hour, false)}, false, nil},
		{"nobody is left", []observation{n("a", stateUnreachable, time.Hour, true), n("b", stateUnresponsive, time.Hour, true)}, false, nil},
		{"has not said where clients reach it", []observation{a, unknown(b), n("c", stateUnreachable, time.Hour, true)}, false, []string{"a", "b"}},
		{"has not said it yet", []observation{a, unknown(n("b", stateServing, 0, false)), n("c", stateUnreachable, time.Hour, true)}, false, nil},
		{"is lost, and never said it", []observation{a, unknown(n("b", stateUnreachable, unreachableGrace, false))}, false, []string{"a"}},
	} {
		if got := selectNodes(c.all, c.cuts); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}

// TestSelectionAlwaysIncludesServingNode: whatever is so of the nodes, a plan names some that could serve, or nobody,
// by which all stays as it is.
func TestSelectionAlwaysIncludesServingNode(t *testing.T) {
	states := []nodeState{stateServing, stateLeaving, stateUnresponsive, stateUnreachable}
	times := []time.Duration{0, unreachableGrace, unresponsiveGrace}
	for i := range 1 << 16 {
		var all []observation
		able := false
		for id := range 3 {
			x := i >> (5 * id)
			s := observation{Node: Node{ID: fmt.Sprint(id), To: []string{"x"}, Dead: i>>15 == 1}, Is: states[x&3], For: times[(x>>2)%3], In: x>>4&1 == 1, Pause: time.Second}
			able = able || s.Is == stateServing
			all = append(all, s)
		}
		for _, cutsConns := range []bool{false, true} {
			in := selectNodes(all, cutsConns)
			serves := slices.ContainsFunc(all, func(s observation) bool { return s.Is == stateServing && slices.Contains(in, s.ID) })
			if serves != able || !able && len(in) > 0 {
				t.Fatalf("%+v: %q", all, in)
			}
		}
	}
}
