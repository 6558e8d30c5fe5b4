package fsm

import "orch/fsm/appspec"

func previewSleepSamples() map[string]Command {
	return map[string]Command{
		"215-use-preview":      UsePreview{Project: "shop-pr-12", Node: "n1"},
		"216-sleep-preview":    SleepPreview{Project: "shop-pr-12", LastUsed: 1_700_000_000_000, Reason: "not used for 15m"},
		"217-set-preview-room": SetPreviewRoom{Project: "shop-pr-12", NoRoom: "no room"},
	}
}

func previewSleepSnapshot() *State {
	spec := appspec.Spec{Name: "shop-pr-12-web", Project: "shop-pr-12"}
	sleep := PreviewSleep{LastUsed: 1_700_000_000_000, Asleep: true, Woke: 1_699_999_000_000, NoRoom: "no room"}
	return &State{Level: 18, Applied: 9,
		Services: []Service{{Name: spec.Name, Spec: spec, Stopped: true, Asleep: true, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}},
		Projects: []Project{{Name: "shop"}, {Name: "shop-pr-12", Isolated: true, Preview: Preview{Parent: "shop", Name: "pr-12", Sleep: sleep}}},
	}
}
