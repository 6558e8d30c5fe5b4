package fsm

import "orch/fsm/appspec"

func previewDataSamples() map[string]Command {
	return map[string]Command{
		"220-copy-preview-data":  CopyPreviewData{Project: "shop-pr-12", Volumes: map[string]int64{"shop-pr-12-db": 4096}, Node: "n2", Room: 1 << 30, By: "ci"},
		"221-begin-preview-copy": BeginPreviewCopy{Key: "shop-pr-12-db"},
	}
}

func previewDataSnapshot() *State {
	data := PreviewData{Requested: true, Failure: "node n2 is down"}
	settings := ProjectSettings{Previews: PreviewSettings{Domain: "preview.example", Data: true, Allow: []string{"192.0.2.0/24"}}}
	run := StandbyRun{ID: 9, Of: "db", From: "n1", To: "n2", Method: appspec.QuiescePause, Epoch: 3,
		Phase: StandbyCopying}
	return &State{Level: 18, Applied: 9,
		Projects: []Project{{Name: "shop", Settings: settings}, {Name: "shop-pr-12", Isolated: true, Preview: Preview{Parent: "shop", Name: "pr-12", Data: data}}},
		Volumes: []VolumeRecord{{Key: "db", Project: "shop", Node: "n1", Epoch: 3, State: VolumeReady, NextPreviewCopy: 60_000},
			{Key: "shop-pr-12-db", Project: "shop-pr-12", State: VolumeExpected, Copy: PreviewCopy{Of: "db", To: "n2", Bytes: 4096}}},
		Backups: []BackupRecord{{Key: "shop-pr-12-db", Run: run}},
	}
}
