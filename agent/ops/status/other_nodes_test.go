package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/ops/notify"
	"orch/fsm"
	"orch/fsm/appspec"
)

func reasonsOf(impaired []api.Impairment) (reasons []string) {
	for _, i := range impaired {
		reasons = append(reasons, i.Reason)
	}
	return reasons
}

func TestStatusShowsTheProblemsOfEveryNodeOnce(t *testing.T) {
	problems := []api.Impairment{
		{What: "engine", Reason: "it hangs"}, {What: "gossip", Reason: "n4 is lost"},
		{What: "CA", Reason: "it expires"}, {What: "no leader", Reason: "no quorum"},
	}
	reported := []api.Impairment{{What: "docker rules", Reason: "they are gone"}, {What: "name", Reason: "no DNS"}}

	report := api.Report{Problems: problems, Impaired: reported}
	reports := map[string]api.Report{"n1": report, "n2": report, "n3": {}}
	v := &fsm.State{Nodes: []fsm.Node{{ID: "n4", Status: fsm.NodeDead}}}

	got := reasonsOf(slices.Concat(problemsOfOthers(v, reports, "n1"), impairedReports(reports, "n2")))
	want := []string{"on n2, it hangs", "on n2, they are gone", "on n2, no DNS", "on n1, they are gone"}
	if !slices.Equal(got, want) {
		t.Errorf("reasons = %q, want %q", got, want)
	}
}

func withFault(nodes map[string]api.Measurements, fault api.NodeFault) map[string]api.Measurements {
	nodes["n1"] = api.Measurements{Faults: []api.NodeFault{fault}}
	return nodes
}

func TestImpairedNodeSuspendsTheAdviceToScale(t *testing.T) {
	v := scaledWeb(appspec.Scale{Min: 3, Max: 3})
	forwarding := withFault(queueingFor(time.Minute), api.NodeFault{Kind: api.FaultForwarding})

	if got := overloadNotes(v, forwarding, 0); len(got) > 0 {
		t.Errorf("notes = %+v, want none while n1 is impaired", got)
	}

	if got := overloadProblems(v, forwarding, 0); len(got) != 1 || !got[0].Expected || got[0].Advice != "" {
		t.Errorf("problems = %+v, want one that is neither sent nor resolved", got)
	}

	var alert api.RequestAlert
	explainWaiting(v, v.Services[0], impairedNode(v, forwarding, 0), &alert)
	if !strings.Contains(alert.Advice, "node n1") || strings.Contains(alert.Advice, "max") {
		t.Errorf("advice = %q, want the node instead of a key", alert.Advice)
	}

	v.Nodes[0].Impaired = true
	if got := overloadNotes(v, queueingFor(time.Minute), 0); len(got) > 0 {
		t.Errorf("notes = %+v, want none while n1 is still marked", got)
	}

	v.Nodes[0].Impaired = false
	v.Events = []fsm.Event{{Kind: fsm.EventNodeRecovered, Node: "n1"}}
	for ago, want := range map[time.Duration]int{time.Minute: 0, 3 * time.Minute: 1} {
		if got := overloadNotes(v, queueingFor(time.Minute), ago.Milliseconds()); len(got) != want {
			t.Errorf("%s after the recovery: notes = %+v, want %d", ago, got, want)
		}
	}
}

func TestFaultIsNotifiedOnceItHasLasted(t *testing.T) {
	v := scaledWeb(appspec.Scale{})

	for kind, key := range map[api.FaultKind]string{api.FaultEngine: "engine@n1", api.FaultForwarding: "network@n1"} {
		for lasted, want := range map[time.Duration]bool{20 * time.Second: false, reportFaultAfter: true} {
			nodes := withFault(queueingFor(0), api.NodeFault{Kind: kind, For: lasted})
			problems := addNodeFaults(v, nodes, problemsOfNode(v, "n1", []api.Impairment{{What: "engine"}}))

			i := slices.IndexFunc(problems, func(p notify.Problem) bool { return p.Key == key })
			if i < 0 || problems[i].Confirmed != want {
				t.Errorf("after %s: problems = %+v, want %s with Confirmed %t", lasted, problems, key, want)
			}
		}
	}
}

func TestMarkedNodeIsNamedWhileItsReportIsLate(t *testing.T) {
	v := &fsm.State{Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive, Impaired: true, SilentSince: 1}}}

	if got := unreportedMarks(v, nil, nil); len(got) != 1 || got[0].Node != "n1" || got[0].What != "engine" {
		t.Errorf("impairments = %+v, want the engine of n1", got)
	}
	if got := unreportedMarks(v, map[string]api.Report{"n1": {}}, nil); len(got) > 0 {
		t.Errorf("impairments = %+v, want none for a node that reports no problem", got)
	}
}

func TestNodeBehindABrokenLinkIsNotNotifiedAsLost(t *testing.T) {
	v := &fsm.State{Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}, {ID: "n2", Status: fsm.NodeAlive}}}
	nodes := withFault(queueingFor(0), api.NodeFault{Kind: api.FaultLargePackets, Peer: "n2"})

	got := addNodeFaults(v, nodes, []notify.Problem{{Key: "node:n2"}, {Key: "node:n3"}})
	if !got[0].Expected || got[1].Expected {
		t.Errorf("problems = %+v, want only that of n2 to be expected", got)
	}
}
