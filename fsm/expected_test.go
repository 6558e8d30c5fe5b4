package fsm

import (
	"testing"

	"orch/fsm/appspec"
)

func TestExpectsContainer(t *testing.T) {
	const now = 1_000_000
	type world struct {
		*State
		sv  *Service
		row *Container
	}
	// The row has just been renewed, and its container is starting.
	update := func(w world) {
		w.sv.Revisions = append(w.sv.Revisions, Revision{Number: 2, Build: 2, Spec: w.sv.Spec, Outcome: Rolling})
		w.row.Build = 2
	}
	firstStart := func(w world) { w.sv.Revisions[0].Outcome = Rolling }
	serving := func(w world) { w.row.Status, w.row.Proven, w.row.WasHealthy = true, true, true }
	paused := func(w world) { w.row.Proven, w.row.Paused, w.row.Desired = true, true, Stopped }
	noRows := func(w world) { w.Containers = nil }
	// An update has removed the row, because its volume is on another node.
	displaced := func(w world) {
		w.sv.Spec.Volumes = []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}}
		w.Nodes = append(w.Nodes, Node{ID: "n2", Status: NodeAlive})
		w.Volumes = []VolumeRecord{{Key: "data", Node: "n2", State: VolumeReady}}
		update(w)
		noRows(w)
	}
	preview := func(w world) { w.Projects = []Project{{Name: "p", Preview: Preview{Parent: "shop"}}} }
	unready := func(w world) {
		serving(w)
		w.sv.Revisions[0].Spec.Ready = &appspec.Probe{Path: "/"}
		w.sv.Spec.Ready = &appspec.Probe{Path: "/"}
	}
	for name, c := range map[string]struct {
		want bool
		edit func(world)
	}{
		"replaced":                {true, func(world) {}},
		"serving":                 {false, serving},
		"draining for an update":  {true, func(w world) { serving(w); w.row.Desired, w.row.NextNode = Draining, "n1" }},
		"first start":             {false, firstStart},
		"first start is replaced": {false, func(w world) { firstStart(w); w.row.Desired, w.row.NextNode = Draining, "n1" }},
		"first start has no rows": {false, func(w world) { firstStart(w); noRows(w); preview(w) }},
		"exited once":             {true, func(w world) { w.row.Failures = 1 }},
		"crash loop":              {false, func(w world) { w.row.Failures = 3 }},
		"never healthy":           {false, func(w world) { w.Stamp += 600_000 }},
		"update will roll back":   {true, func(w world) { update(w); w.row.Failures = 5 }},
		"update has failed":       {false, func(w world) { update(w); w.row.Failures, w.sv.Revisions[1].Outcome = 5, Failed }},
		"rollback crashes too":    {false, func(w world) { update(w); w.row.Failures, w.row.Build, w.sv.Revisions[1].Build = 5, 1, 1 }},
		"exited":                  {false, func(w world) { w.row.Proven, w.row.Observed = true, Stopped }},
		"relaunched":              {false, func(w world) { w.row.Proven, w.row.Failures, w.row.Restarts = true, 1, Restarts{Count: 1, At: now} }},
		"unhealthy":               {false, func(w world) { serving(w); w.row.Status = false }},
		"node is dead":            {false, func(w world) { w.Nodes[0].Status = NodeDead }},
		"paused for a volume":     {true, paused},
		"paused for a reboot":     {false, func(w world) { paused(w); w.Nodes[0].Rebooting = true }},
		"resumed":                 {true, func(w world) { w.row.Proven = true }},
		"resumed after a crash":   {true, func(w world) { w.row.Proven, w.row.Failures, w.row.Restarts = true, 1, Restarts{Count: 1, At: 5} }},
		"not ready yet":           {true, unready},
		"no longer ready":         {false, func(w world) { unready(w); w.Events = []Event{{At: now, Kind: "unready", Service: "web", Number: 1}} }},
		"another is unready": {false, func(w world) {
			unready(w)
			other := *w.row
			other.Number = 2
			w.Containers, w.Events = append(w.Containers, other), []Event{{At: now, Kind: "unready", Service: "web", Number: 2}}
		}},
		"stopped by hand":          {false, func(w world) { w.sv.Stopped = true }},
		"started by hand":          {true, func(w world) { noRows(w); w.sv.LastNodes = []string{"n1"} }},
		"cannot be placed":         {false, noRows},
		"update cannot be placed":  {false, func(w world) { update(w); noRows(w) }},
		"follows its volume":       {true, displaced},
		"volume is missing":        {false, func(w world) { displaced(w); w.Volumes[0].Missing = true }},
		"volume is on a dead node": {false, func(w world) { displaced(w); w.Nodes[1].Status = NodeDead }},
		"has failed to follow it":  {false, func(w world) { displaced(w); w.sv.Revisions[1].Outcome = Failed }},
		"asleep":                   {true, func(w world) { noRows(w); w.sv.Stopped, w.sv.Asleep = true, true }},
		"asleep and removed":       {false, func(w world) { w.sv.Stopped, w.sv.Asleep, w.sv.Removing = true, true, true }},
		"woken":                    {true, func(w world) { noRows(w); preview(w) }},
		"woken while still ending": {true, func(w world) { preview(w); w.row.Desired = Draining }},
	} {
		spec := appspec.Spec{Name: "web", Project: "p"}.WithDefaults()
		s := &State{Level: NewestLevel, Stamp: now, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
			Services:   []Service{{Name: "web", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec, Outcome: Good, Ended: 1}}}},
			Containers: []Container{{Service: "web", Number: 1, Generation: 2, Node: "n1", Build: 1, Desired: Running, Observed: Running, Began: now - 1}},
		}
		if c.edit(world{s, &s.Services[0], &s.Containers[0]}); s.ExpectsContainer(s.Services[0]) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
