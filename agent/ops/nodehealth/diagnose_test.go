package nodehealth

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

func threeNodes() *fsm.State {
	v := &fsm.State{}
	for _, id := range []string{"n1", "n2", "n3"} {
		v.Nodes = append(v.Nodes, fsm.Node{ID: id, Addr: id, APIAddr: id + ":7480", Status: fsm.NodeAlive})
	}
	return v
}

// measured returns a response of each of nodes, with faults that are written as "NODE KIND [PEER]".
func measured(nodes string, faults ...string) map[string]api.Measurements {
	out := map[string]api.Measurements{}
	for id := range strings.FieldsSeq(nodes) {
		out[id] = api.Measurements{}
	}

	for _, text := range faults {
		words := append(strings.Fields(text), "")
		m := out[words[0]]
		m.Faults = append(m.Faults, api.NodeFault{Kind: api.FaultKind(words[1]), Peer: words[2], For: time.Minute})
		out[words[0]] = m
	}
	return out
}

func TestDiagnosisNamesTheNodeThatExplainsMostFaults(t *testing.T) {
	for name, c := range map[string]struct{ faults, want []string }{
		"all is well": {},
		"large packets, seen by the others": {
			[]string{"n1 large-packets n3", "n2 large-packets n3"},
			[]string{"n3: large packets are lost between n3 and its peers n1, n2, while small ones arrive"},
		},
		"large packets, seen by the node itself": {
			[]string{"n3 large-packets n1", "n3 large-packets n2"},
			[]string{"n3: large packets are lost between n3 and its peers n1, n2, while small ones arrive"},
		},
		"one link is cut": {
			[]string{"n2 no-connection n3", "n3 no-connection n2", "n3 containers n2"},
			[]string{"n3: connections between n3 and n2 fail, although orchd runs on both sides"},
		},
		"forwarding explains the dials": {
			[]string{"n3 forwarding", "n1 containers n3", "n2 containers n3"},
			[]string{"n3: IP forwarding is off on n3, so its containers are cut off from other machines"},
		},
		"a firewall in front of the containers": {
			[]string{"n1 containers n2"},
			[]string{"n2: n1 cannot connect to the containers on n2, which answer there"},
		},
		"a firewall for outgoing connections": {
			[]string{"n1 containers n2", "n1 containers n3"},
			[]string{"n1: n1 cannot connect to the containers on n2, n3"},
		},
		"a firewall in front of the bridge": {
			[]string{"n2 containers n2", "n2 containers n2"},
			[]string{"n2: n2 cannot connect to its own containers, although other nodes can"},
		},
		"two sick nodes": {
			[]string{"n1 engine", "n2 docker-rules", "n2 forwarding"},
			[]string{"n1: the container engine of n1 does not respond", "n2: Docker's firewall rules are gone on n2"},
		},
		"a later release":     {faults: []string{"n1 new-kind n2"}},
		"a node that is gone": {faults: []string{"n1 no-connection n9", "n9 engine"}},
	} {
		var got []string
		for _, f := range Diagnose(threeNodes(), measured("", c.faults...)) {
			got = append(got, f.Node+": "+f.Reason())
		}

		if !slices.Equal(got, c.want) {
			t.Errorf("%s: findings = %q, want %q", name, got, c.want)
		}
	}
}

func TestDeadAndBootingNodesAreNotHalfWorking(t *testing.T) {
	faults := measured("", "n1 no-connection n3", "n2 containers n3", "n3 engine")

	dead := threeNodes()
	dead.Nodes[2].Status = fsm.NodeDead

	booting := threeNodes()
	booting.Reboot.Nodes = []string{"n3"}
	booting.Reboot.Phase = fsm.RebootBooting

	for name, v := range map[string]*fsm.State{"dead": dead, "booting": booting} {
		if got := Diagnose(v, faults); len(got) > 0 {
			t.Errorf("%s: findings = %+v, want none", name, got)
		}
	}
}

func TestMarksChangeOnlyWithTheFindings(t *testing.T) {
	const now = 100_000
	type mark struct {
		impaired    bool
		silentSince int64
	}
	lostPackets := []string{"n1 large-packets n3", "n2 large-packets n3"}

	for name, c := range map[string]struct {
		before, want mark
		nodes        map[string]api.Measurements
	}{
		"well":                     {nodes: measured("n1 n2 n3")},
		"no report":                {nodes: measured("n1 n2")},
		"its engine hangs":         {mark{}, mark{true, 40_000}, measured("n1 n2", "n3 engine")},
		"its engine still hangs":   {mark{true, 7}, mark{true, 7}, measured("n1 n2", "n3 engine")},
		"its engine is unknown":    {mark{true, 7}, mark{true, 7}, measured("n1 n2")},
		"its engine is back":       {mark{true, 7}, mark{}, measured("n1 n2 n3")},
		"its witness is slow":      {mark{true, 0}, mark{true, 0}, measured("n1 n3")},
		"one stop fails":           {mark{}, mark{true, 0}, measured("n1 n2", "n3 stops")},
		"its API still responds":   {mark{}, mark{true, 0}, measured("n3", lostPackets...)},
		"its API is cut off":       {mark{true, 0}, mark{true, 40_000}, measured("", lostPackets...)},
		"only containers are lost": {mark{}, mark{true, 0}, measured("", "n1 containers n3")},
	} {
		v := threeNodes()
		v.Nodes[2].Impaired = c.before.impaired
		v.Nodes[2].SilentSince = c.before.silentSince

		var want []fsm.SetNodeImpaired
		if c.want != c.before {
			want = []fsm.SetNodeImpaired{{Node: "n3", Impaired: c.want.impaired, SilentSince: c.want.silentSince}}
		}

		got := planMarks(v, c.nodes, now)
		for i := range got {
			got[i].Reason = ""
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: marks = %+v, want %+v", name, got, want)
		}
	}
}

func TestOnlyALeaderThatLosesSeveralPeersStepsDown(t *testing.T) {
	for faults, want := range map[string]bool{
		"n1 large-packets n2, n1 large-packets n3": true,
		"n2 no-connection n1":                      false,
		"n2 containers n1, n3 containers n1":       false,
		"n1 large-packets n3, n2 large-packets n3": false,
		"n1 engine": false,
	} {
		findings := Diagnose(threeNodes(), measured("", strings.Split(faults, ", ")...))
		if got := isCutOffFromPeers("n1", findings); got != want {
			t.Errorf("%s: n1 steps down: %t, want %t", faults, got, want)
		}
	}
}

func TestNodeThatMayHaveCrashedIsNotCalledImpaired(t *testing.T) {
	v := threeNodes()
	v.Nodes[2].Status = fsm.NodeSuspect

	for lasted, want := range map[time.Duration]int{30 * time.Second: 0, time.Minute: 1} {
		nodes := measured("n1 n2", "n1 no-connection n3")
		nodes["n1"].Faults[0].For = lasted

		if findings := Diagnose(v, nodes); len(findings) != want {
			t.Errorf("after %v: findings = %+v, want %d", lasted, findings, want)
		}
	}
}
