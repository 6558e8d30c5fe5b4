package fsm

import "orch/fsm/appspec"

func clusterRestoreSamples() map[string]Command {
	pair := KeyPair{Chain: []byte{1}, Key: "sealed:00", Issuer: "Example CA", From: 1_700_000_000_000, Until: 1_800_000_000_000}
	backup := &appspec.Backup{Dump: []string{"pg_dump"}, RestoreHint: "load --from {id}"}
	names := []string{"db"}
	project := Project{Name: "shop", Isolated: true, Settings: ProjectSettings{CallAll: true}, Index: 2, Created: 1, Names: names, Upgraded: 3,
		OutsideNames: names, KeptVolumes: names, KeptServices: names, DeletableVolumes: names, Preview: Preview{Parent: "p", Name: "n", Expires: 4,
			Removing: true, Data: PreviewData{Requested: true, Failure: "full"}, Sleep: PreviewSleep{LastUsed: 5, Asleep: true, Woke: 6, NoRoom: "full"}}}
	certificate := Certificate{Names: []string{"shop.example"}, Uploaded: true, Requested: true, Pair: pair, Fallback: pair, Priority: 1, Since: 2, By: "bob",
		Tries: 1, TriedAt: 3, RetryAt: 4, Reason: "refused", Token: "t", KeyAuthorization: "a"}
	return map[string]Command{
		"240-request-export": RequestExport{By: "alice"},
		"241-report-export": ReportExport{Node: "n1", Repository: "r1", Index: 9, ID: "4f2a9c1e", At: 1_700_000_000_000, Digest: "ab12",
			Error: "no node has image app:1"},
		"242-set-cluster-restore": SetClusterRestore{Restore: ClusterRestore{Repository: "r1", Cluster: "0a1b2c3d", Rehearsal: true}, By: "alice"},
		"243-restore-project": RestoreProject{Project: project,
			Separated: appspec.Separated{Volumes: map[string]string{"data": "shop-data"}}, By: "alice"},
		"244-restore-certificate":          RestoreCertificate{Certificate: certificate, By: "alice"},
		"110-set-backup-repository-export": SetBackupRepository{Repository: BackupRepository{ID: "r1", Location: "/mnt/b", Password: "sealed:00", Export: true}},
		"05-put-service-if-absent": PutService{IfAbsent: true, Manual: 1,
			Spec: appspec.Spec{Name: "db", Image: "db:1",
				Volumes: []appspec.Volume{{Name: "db", Target: "/data", Backup: backup}}}},
	}
}

func clusterRestoreSnapshot() *State {
	spec := clusterRestoreSamples()["05-put-service-if-absent"].(PutService).Spec
	return &State{Level: 18, Applied: 9, Services: []Service{{Name: "db", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}},
		BackupRepository: &BackupRepository{ID: "r1", Location: "/mnt/b", Password: "sealed:00", Export: true},
		ClusterRestore:   ClusterRestore{Repository: "r1", Cluster: "0a1b2c3d", Rehearsal: true},
		Export: ExportRecord{ID: "4f2a9c1e", At: 1_700_000_000_000, Digest: "ab12", Requested: 8, Index: 7,
			Failure: BackupFailure{At: 1_700_000_000_000, Count: 1, Reason: "no node has image app:1"}}}
}
