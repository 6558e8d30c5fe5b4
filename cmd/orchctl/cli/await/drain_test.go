package await

import (
	"cmp"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

func TestDrainWatch(t *testing.T) {
	before := []api.Row{{Service: "web", Number: 1, Node: "n2", Status: true}, {Service: "broken", Number: 1, Node: "n2"}}
	web := func(node string, phase fsm.Phase) api.Row {
		return api.Row{Service: "web", Number: 1, Node: node, Phase: phase}
	}
	drained := api.NodeInfo{Drained: true}
	for name, tt := range map[string]struct {
		node           api.NodeInfo
		row            api.Row
		votes          api.Votes
		noLeader, seen bool
		want           string
	}{
		"moving":             {node: api.NodeInfo{Remaining: "1 container left"}, want: "pending: 1 container left"},
		"blocked":            {node: api.NodeInfo{Remaining: "1 container left", Blocked: "no room"}, want: "pending: 1 container left; no room"},
		"starting elsewhere": {node: drained, row: web("n3", fsm.Running), want: "pending: web/1 on n3 is running"},
		"replica stays":      {node: drained, row: web("", fsm.Pending), want: "done"},
		"run has failed":     {node: drained, row: web("n3", api.PhaseFailed), want: "done"},
		"broken all along":   {node: drained, row: api.Row{Service: "broken", Number: 1, Node: "n3"}, want: "done"},
		"no leader":          {node: drained, noLeader: true, want: "pending: the cluster has no leader"},
		"another is down":    {node: drained, votes: api.Votes{All: 3, Able: 2}, want: "pending: node n2 is drained, but"},
		"itself is down":     {node: api.NodeInfo{Drained: true, Status: fsm.NodeDead}, votes: api.Votes{All: 3, Able: 2}, want: "done"},
		"two nodes":          {node: drained, votes: api.Votes{All: 2, Able: 2}, want: "error: node n2 is drained, but"},
		"lagging follower":   {node: api.NodeInfo{Status: fsm.NodeAlive}, want: "pending: node n1 has not reported"},
		"undrained":          {node: api.NodeInfo{Status: fsm.NodeAlive}, seen: true, want: "error: node n2 is not draining"},

		"removed": {node: api.NodeInfo{ID: "n1"}, want: "error: node n2 is no longer"},
	} {
		tt.node.ID = cmp.Or(tt.node.ID, "n2")
		status := api.Status{Leader: "n1", Nodes: []api.NodeInfo{tt.node}, Votes: cmp.Or(tt.votes, api.Votes{All: 3, Able: 3, MayLose: 1})}
		if tt.noLeader {
			status.Leader = ""
		}
		w, got := drainWatch{node: "n2", before: before, seen: tt.seen}, "done"
		if pending, err := w.check(api.Overview{Node: "n1", Status: status, Containers: []api.Row{tt.row}}); err != nil {
			got = "error: " + err.Error()
		} else if pending != "" {
			got = "pending: " + pending
		}
		if !strings.HasPrefix(got, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
