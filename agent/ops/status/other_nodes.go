package status

import (
	"maps"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/agent/cluster"
	"orch/agent/ops/nodehealth"
	"orch/agent/ops/notify"
	"orch/fsm"
)

// reportFaultAfter is how long a node's fault lasts before it is notified. With the time to find it, that is within
// a minute.
const reportFaultAfter = 30 * time.Second

// ownProblems returns the impairments that only this node can observe, for the status of the others.
func (sr *Reporter) ownProblems() []api.Impairment {
	return slices.Concat(sr.raftImpairments(sr.Views.Leader(), nil, nil), sr.nodeImpairments(sr.Views.View()))
}

// onNode attributes impairments to the node that has observed them.
func onNode(node string, impaired []api.Impairment) (out []api.Impairment) {
	for _, i := range impaired {
		if !concernsCluster(i) {
			i.Node = node
			i.Reason = "on " + node + ", " + i.Reason
		}
		out = append(out, i)
	}
	return out
}

// concernsCluster reports whether every node reports the same impairment.
func concernsCluster(i api.Impairment) bool {
	return i.What == "CA" || i.What == "no leader" || i.What == cluster.CloneImpairment
}

// problemsOfOthers returns the own problems of the nodes other than self, except those that a lost node explains.
func problemsOfOthers(v *fsm.State, reports map[string]api.Report, self string) (out []api.Impairment) {
	lacksNode := slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool { return n.Status == fsm.NodeDead })
	isKnown := func(i api.Impairment) bool {
		isMissed := i.What == "excluded" || (i.What == "gossip" && lacksNode)
		return isMissed || concernsCluster(i)
	}

	for _, id := range slices.Sorted(maps.Keys(reports)) {
		if id != self {
			out = append(out, onNode(id, slices.DeleteFunc(slices.Clone(reports[id].Problems), isKnown))...)
		}
	}
	return out
}

// withoutGossipOfBrokenLinks removes the problems of gossip if they have a better explanation.
func withoutGossipOfBrokenLinks(impaired []api.Impairment, findings []nodehealth.Finding) []api.Impairment {
	if !slices.ContainsFunc(findings, nodehealth.Finding.IsBrokenLink) {
		return impaired
	}
	return slices.DeleteFunc(impaired, func(i api.Impairment) bool { return i.What == "gossip" })
}

// unreportedMarks stands in for the impaired nodes that no other impairment names, because their reports are late.
func unreportedMarks(v *fsm.State, reports map[string]api.Report, known []api.Impairment) (out []api.Impairment) {
	for _, n := range v.Nodes {
		_, responded := reports[n.ID]
		isNamed := slices.ContainsFunc(known, func(i api.Impairment) bool { return i.Node == n.ID })
		if responded || isNamed || !isImpairedAndUp(n) {
			continue
		}

		what := api.NetworkImpairment
		if n.SilentSince != 0 {
			what = api.EngineImpairment
		}
		out = append(out, api.Impairment{
			What: what, Node: n.ID, Reason: n.ID + " is impaired, and has not responded in time",
			Meaning: "'orchctl events' has the cause; run 'orchctl status' again, or on that node",
		})
	}
	return out
}

// impairedReports returns the impairments that all nodes report. Of a failure to update DNS, it keeps one. It prefers
// the leader's, but any other node may be the next leader.
func impairedReports(reports map[string]api.Report, leader string) (out []api.Impairment) {
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(reports)), func(id string) bool { return id == leader })
	isAboutDNS := func(i api.Impairment) bool { return i.What == "name" }

	for _, id := range append([]string{leader}, others...) {
		for _, i := range onNode(id, reports[id].Impaired) {
			if !isAboutDNS(i) || !slices.ContainsFunc(out, isAboutDNS) {
				out = append(out, i)
			}
		}
	}
	return out
}

// addNodeFaults adds the findings about the network to problems, and marks all that need no further wait.
func addNodeFaults(v *fsm.State, nodes map[string]api.Measurements, problems []notify.Problem) []notify.Problem {
	findings := nodehealth.Diagnose(v, nodes)
	for _, i := range nodehealth.NetworkImpairments(v, findings) {
		problems = append(problems, notify.Problem{
			Key: i.What + "@" + i.Node, Node: i.Node, Summary: i.What + ": " + i.Reason, Advice: i.Meaning,
		})
	}

	for _, f := range findings {
		i := slices.IndexFunc(problems, func(p notify.Problem) bool { return p.Key == f.What()+"@"+f.Node })
		if i >= 0 && f.For >= reportFaultAfter {
			problems[i].Confirmed = true
		}

		expectLostPeers(f, problems)
	}
	return problems
}

// expectLostPeers marks the problems of the nodes that do not respond because of a finding. Most of them are well.
func expectLostPeers(f nodehealth.Finding, problems []notify.Problem) {
	if !f.IsBrokenLink() {
		return
	}

	for i, p := range problems {
		node, isLost := strings.CutPrefix(p.Key, "node:")
		isLost = isLost && (node == f.Node || slices.Contains(f.Peers, node))

		if isLost || p.Key == "gossip@"+p.Node {
			problems[i].Expected = true
		}
	}
}

// impairedNode returns a node whose faults may be why the latest requests have waited, or "".
func impairedNode(v *fsm.State, nodes map[string]api.Measurements, now int64) string {
	if findings := nodehealth.Diagnose(v, nodes); len(findings) > 0 {
		return findings[0].Node
	}

	if i := slices.IndexFunc(v.Nodes, isImpairedAndUp); i >= 0 { // the leader has yet to see that it has recovered
		return v.Nodes[i].ID
	}

	for _, e := range slices.Backward(v.Events) {
		if now-e.At > stats.AlertWindow.Milliseconds() {
			break
		}
		if e.Kind == fsm.EventNodeRecovered {
			return e.Node
		}
	}
	return ""
}

func isImpairedAndUp(n fsm.Node) bool {
	return n.Impaired && n.Status != fsm.NodeDead && n.Status != fsm.NodeLeft
}
