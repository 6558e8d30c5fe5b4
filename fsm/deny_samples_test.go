package fsm

import "orch/fsm/appspec"

func sampleDenyRules() appspec.DenyRules {
	return appspec.DenyRules{Addresses: []string{"203.0.113.0/24"}, Agents: []string{"ExampleBot"}}
}

func denySamples() map[string]Command {
	return map[string]Command{
		"05-put-service-level-22-deny": PutService{Spec: appspec.Spec{Name: "web", Image: "web",
			Deny: sampleDenyRules()}},
	}
}

func denySnapshot() *State {
	spec := appspec.Spec{Name: "web", Deny: sampleDenyRules()}
	web := Service{Name: "web", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}
	return &State{Level: ExplicitSettingsLevel, Applied: 9, Services: []Service{web}}
}
