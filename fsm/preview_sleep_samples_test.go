package fsm

func previewSleepSamples() map[string]Command { return nil }

func previewSleepSnapshot() *State {
	spec := Spec{Name: "shop-pr-12-web", Project: "shop-pr-12"}
	sleep := PreviewSleep{LastUsed: 1_700_000_000_000, Asleep: true}
	return &State{Level: 18, Applied: 9,
		Services: []Service{{Name: spec.Name, Spec: spec, Stopped: true, Asleep: true, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}},
		Projects: []Project{{Name: "shop"}, {Name: "shop-pr-12", Isolated: true, Preview: Preview{Parent: "shop", Name: "pr-12", Sleep: sleep}}},
	}
}
