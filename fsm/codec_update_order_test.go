package fsm

import "orch/fsm/appspec"

var sampleMigrations = []Migration{{Service: "web", Revision: 2}}

func updateOrderSamples() map[string]Command {
	return map[string]Command{
		"05-put-service-after": PutService{Spec: appspec.Spec{Name: "jobs", Image: "shop:2"}, After: sampleMigrations},
		"195-report-call":      ReportCall{Node: "n1", Service: "api", Port: 9137},
	}
}

func updateOrderSnapshot() *State {
	spec := appspec.Spec{Name: "jobs", Image: "shop:2"}
	return &State{Level: SafeDefaultsLevel, Applied: 9, Services: []Service{{
		Name: "jobs", Spec: spec, CalledPorts: []CalledPort{{Port: 9137, At: 1_700_000_000_000}},
		Revisions: []Revision{{Number: 2, Build: 2, Spec: spec, Migrations: sampleMigrations}},
	}}}
}
