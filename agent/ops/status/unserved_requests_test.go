package status

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/api/stats"
	"orch/fsm"
)

type outcomesByNumber = map[int]stats.ContainerOutcomes

// measuredOutcomes returns the counts of a node that has had 100 requests for the service web, and a success.
func measuredOutcomes(containers outcomesByNumber) api.Measurements {
	var sum stats.ContainerOutcomes
	for _, c := range containers {
		sum = sum.Plus(c)
	}

	m := measuredWeb(100, sum.Failed, 0, 0)
	abandoned := stats.RecentProblems{Count: sum.Abandoned, Since: alertTime.Unix()}
	m.Outcomes = map[string]stats.RecentOutcomes{"web": {Containers: containers, Abandoned: abandoned}}
	return m
}

func TestAlertCountsTheClientsThatGaveUp(t *testing.T) {
	type nodes = []outcomesByNumber
	polls := stats.ContainerOutcomes{Abandoned: 15, LongPolls: 35}
	for name, x := range map[string]struct {
		nodes nodes
		want  string // a part of the alert, or empty for none
	}{
		"one hangs": {
			nodes{{3: {Abandoned: 25}}, {3: {Abandoned: 25}}},
			"25% of its requests were given up after 10s or more in the last 2 minutes (50 of 200), " +
				"50 of them on web/3|see 'orchctl requests web --slow --since 20m'",
		},
		"failures add up": {
			nodes{{1: {Failed: 6}, 2: {Abandoned: 4}}},
			"failed or were given up after 10s or more in the last 2 minutes (10 of 100)|" +
				"see 'orchctl requests web --failed",
		},
		"one fails":             {nodes{{1: {Failed: 1}, 2: {Failed: 24}}}, "(25 of 100), 24 of them on web/2|"},
		"all starve some":       {nodes{{1: {Abandoned: 10}, 2: {Abandoned: 10}}}, "(20 of 100)|"},
		"in the node's queue":   {nodes{{0: {Abandoned: 90}}}, "(90 of 100)|"},
		"too few":               {nodes{{1: {Abandoned: 9}}}, ""},
		"below the share":       {nodes{{1: {Abandoned: 19}}, {}}, ""},
		"closed tabs":           {nodes{{1: polls, 2: polls}}, ""},
		"polls on another node": {nodes{{1: {Abandoned: 30}}, {1: {LongPolls: 30}}}, ""},
		"hang beside polls":     {nodes{{1: polls, 2: {Abandoned: 15}}}, "(15 of 100), 15 of them on web/2|"},
		"polls excuse no error": {nodes{{1: {Failed: 10, LongPolls: 90}}}, "requests failed in the last"},
	} {
		measured := map[string]api.Measurements{}
		for i, containers := range x.nodes {
			measured[fmt.Sprint("n", i)] = measuredOutcomes(containers)
		}

		got := ""
		v := &fsm.State{Services: []fsm.Service{{Name: "web", Decision: fsm.Decision{Desired: 4}}}}
		for _, p := range measuredProblems(v, measured, alertTime.UnixMilli()) {
			got += p.Summary + "|" + p.Advice
		}
		if !strings.Contains(got, x.want) || (got == "") != (x.want == "") {
			t.Errorf("%s: alert = %q, want %q", name, got, x.want)
		}
	}
}
