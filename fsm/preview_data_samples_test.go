package fsm

func previewDataSamples() map[string]Command { return nil }

func previewDataSnapshot() *State {
	data := PreviewData{Requested: true}
	return &State{Level: 18, Applied: 9,
		Projects: []Project{{Name: "shop"}, {Name: "shop-pr-12", Isolated: true, Preview: Preview{Parent: "shop", Name: "pr-12", Data: data}}},
	}
}
