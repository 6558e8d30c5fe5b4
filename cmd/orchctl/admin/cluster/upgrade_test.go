package cluster

import (
	"bytes"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

func TestUpgradeListsRemainingSteps(t *testing.T) {
	nodes := []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}, {ID: "n2", Status: fsm.NodeAlive}, {ID: "n3", Status: fsm.NodeDead}}
	report := func(id string, level int) api.Report { return api.Report{Node: id, Version: "v1", Level: level} }
	for _, c := range []struct {
		level   int
		reports map[string]api.Report
		want    []string
	}{
		{1, map[string]api.Report{"n1": report("n1", 2), "n2": report("n2", 0)},
			[]string{"node n2 still runs orchd v1: install the new release there", "node n3 (dead) is not responding", "orchctl node rm n3"}},
		{1, map[string]api.Report{"n1": report("n1", 2), "n2": report("n2", 2), "n3": report("n3", 2)},
			[]string{"Every node runs the new release: run 'orchctl upgrade --finish'"}},
		{2, map[string]api.Report{"n1": report("n1", 2), "n2": report("n2", 2)}, []string{"The cluster is at state level 2, the highest"}},
		{2, map[string]api.Report{"n1": report("n1", 2), "n2": report("n2", 0)},
			[]string{"node n2 runs orchd v1, which is too old for this cluster"}},
	} {
		var out bytes.Buffer
		upgradeTable(&out, api.Status{Upgrade: api.UpgradeOf(&fsm.State{Level: c.level, Nodes: nodes}, c.reports)})
		for _, want := range c.want {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%q is missing:\n%s", want, out.String())
			}
		}
	}
}
