package fsm

func restoreOriginSamples() map[string]Command {
	from := RestoreSource{Key: "shop-db", Backup: "4f1c09ab", At: 1000, Project: "shop", NameInFile: "db"}
	return map[string]Command{
		"120-begin-restore-level-18": BeginRestore{Request: "r1", Node: "n1", Volumes: []RestoredVolume{{Key: "shop-db", From: from}}},
	}
}

func restoreOriginSnapshot() *State {
	begin := restoreOriginSamples()["120-begin-restore-level-18"].(BeginRestore)
	return &State{Level: 18, Applied: 9,
		Volumes:  []VolumeRecord{{Key: "shop-db", Project: "shop", Node: "n1", Epoch: 9, State: VolumeReady, FromBackup: 9, Unclaimed: true}},
		Restores: []VolumeRestore{{ID: 6, Request: begin.Request, Node: begin.Node, Volumes: begin.Volumes, Phase: RestoreDone}},
	}
}
