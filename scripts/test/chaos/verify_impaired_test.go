package chaos

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm"
	"orch/scripts/test/chaos/observed"
)

// hungEngineRecord returns a record in which the engine of n2 hangs from second 10 to 150, and all goes well.
func hungEngineRecord() *Record {
	r := &Record{
		Injections: []Injection{
			{Node: "n2", Impairs: impairedEngine, From: 10 * second, Injected: 10 * second, Reverting: 150 * second},
			{Fault: statusPrinted.Name, Output: "IMPAIRED engine: the engine of n2 does not respond"},
			{Fault: updateAwaited.Name, From: 70 * second, Output: "chaos/2 may still run on n2\nexit code 0"},
		},
		Notifications: []observed.Notification{
			{At: 50 * second, Type: "problem", Key: "engine@n2"},
			{At: 170 * second, Type: "resolved", Key: "engine@n2"},
		},
		FinalStates: []FinalState{
			{State: &fsm.State{Events: []fsm.Event{{Index: 9, Kind: eventNodeImpaired, Node: "n2"}}}},
		},
		Nodes:    []Node{{ID: "n1"}, {ID: "n2"}},
		statuses: map[string][]observed.Status{},
	}

	for _, source := range []string{"n1", "n2", dashboardSource} {
		named := []observed.Impairment{{What: impairedEngine, Node: "n2"}}
		r.statuses[source] = []observed.Status{
			{At: 40 * second, Impaired: named}, {At: 100 * second, Impaired: named}, {At: 160 * second},
		}
	}

	for _, at := range []int64{5, 60, 140, 160} {
		row := observed.Row{Service: serviceName, Number: 2, Node: "n2", StopSkipped: at == 140}
		r.Nodes[0].Samples = append(r.Nodes[0].Samples, observed.Sample{At: at * second, Rows: []observed.Row{row}})
	}
	return r
}

func TestPropertiesOfImpairedNodesCanFail(t *testing.T) {
	other := []observed.Impairment{{What: impairedEngine, Node: "n1"}}
	for _, c := range []struct {
		check  func(*Record) []string
		want   string
		mutate func(*Record)
	}{
		{checkNoFalseAlarms, "n1 reported engine@n1", func(r *Record) { r.statuses["n1"][2].Impaired = other }},
		{checkNoFalseAlarms, "a notification reported engine@n2", func(r *Record) { r.Injections[0].Impairs = "" }},
		{checkNodeIsNamed, "the dashboard never", func(r *Record) { delete(r.statuses, dashboardSource) }},
		{checkNodeIsNamed, "a notification took 70.0 s", func(r *Record) { r.Notifications[0].At = 80 * second }},
		{checkNodeIsNamed, "n2 reported engine@n1", func(r *Record) { r.statuses["n2"][2].Impaired = other }},
		{checkNodeIsNamed, "n1 later left it out", func(r *Record) { r.statuses["n1"][1].Impaired = nil }},
		{checkNodeIsNamed, "orchctl status printed", func(r *Record) { r.Injections[1].Output = "healthy" }},
		{checkNodeIsNamed, "no node was marked", func(r *Record) { r.Nodes[0].Before.Applied = 9 }},
		{checkNoScalingAdvice, "max: 6", func(r *Record) { r.statuses["n1"][0].Texts = []string{"write 'max: 6'"} }},
		{checkNoScalingAdvice, "overloaded:chaos", func(r *Record) { r.Notifications[0].Key = "overloaded:chaos" }},
		{checkNothingMoves, "chaos/2 on n2", func(r *Record) { r.Nodes[0].Samples[1].Rows[0].Node = "n1" }},
		{checkImpairmentEnds, "n1 still reports", func(r *Record) { r.statuses["n1"] = r.statuses["n1"][:2] }},
		{checkImpairmentEnds, "was not resolved", func(r *Record) { r.Notifications = r.Notifications[:1] }},
		{checkUpdateSkipsStop, "apply failed", func(r *Record) { r.Injections[2].Output = "exit code 1" }},
		{checkUpdateSkipsStop, "did not say", func(r *Record) { r.Injections[2].Output = "exit code 0" }},
		{checkUpdateSkipsStop, "after only 1m30s", func(r *Record) { r.Nodes[0].Samples[2].At = 100 * second }},
		{checkUpdateSkipsStop, "still listed", func(r *Record) { r.Nodes[0].Samples[3].Rows[0].StopSkipped = true }},
	} {
		r := hungEngineRecord()
		if violations := c.check(r); len(violations) > 0 {
			t.Fatalf("violations of a passing record = %q, want none", violations)
		}

		c.mutate(r)
		violations := c.check(r)
		if !slices.ContainsFunc(violations, func(v string) bool { return strings.Contains(v, c.want) }) {
			t.Errorf("violations = %q, want %q", violations, c.want)
		}
	}
}
