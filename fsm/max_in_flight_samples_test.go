package fsm

import "orch/fsm/appspec"

func maxInFlightSamples() map[string]Command {
	return map[string]Command{
		"05-put-service-level-22-max-in-flight": PutService{Spec: appspec.Spec{Name: "web", Image: "web",
			MaxInFlight: 8}},
	}
}

func maxInFlightSnapshot() *State {
	spec := appspec.Spec{Name: "web", MaxInFlight: 8}
	web := Service{Name: "web", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}
	return &State{Level: ExplicitSettingsLevel, Applied: 9, Services: []Service{web}}
}
