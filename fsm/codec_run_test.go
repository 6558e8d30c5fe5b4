package fsm

import "orch/fsm/appspec"

func runSamples() map[string]Command {
	return map[string]Command{
		"05-put-service-task-entrypoint": PutService{Spec: appspec.Spec{Name: "web", Image: "shop:2",
			TaskEntrypoint: []string{appspec.InheritEntrypoint}}},
		"05-put-service-for-run": PutService{Spec: appspec.Spec{Name: "tools", Image: "shop:2"},
			Marks: appspec.SpecMarks{ForRun: true}},
	}
}

func runSnapshot() *State {
	spec := appspec.Spec{Name: "tools", Image: "shop:2", TaskEntrypoint: []string{"/entry"}}
	return &State{Level: SafeDefaultsLevel, Applied: 9, Services: []Service{{
		Name: "tools", Spec: spec, Stopped: true, StartPending: true,
		Revisions: []Revision{{Number: 1, Build: 1, Spec: spec, Marks: appspec.SpecMarks{ForRun: true}}},
	}}}
}
