package fsm

import "orch/fsm/appspec"

func sampleDeploymentRequest() *DeploymentRequest {
	return &DeploymentRequest{ID: "r1", Command: CommandApply, Commit: "4f1c", Why: "release 2",
		Remaining: []string{"worker"}, Checkpoint: 7, NoCheckpoint: true, Atomic: true,
		ImagesFrom: "staging", ImagesCommit: "9e2d", Notes: []uint32{7}}
}

func sampleEnvSet() map[string]appspec.SetVariable {
	return map[string]appspec.SetVariable{"TOKEN": {Value: "sealed:01", By: "alice", At: 3000,
		Attachment: sampleAttachment}}
}

var sampleAttachment = appspec.Attachment{Database: "shop", Driver: "node",
	RestoreHint: "orchctl postgres restore --database shop --at {time}"}

// deploymentSamples all need DeploymentLevel.
func deploymentSamples() map[string]Command {
	spec := databaseSpec(appspec.Volume{Name: "a", Backup: &appspec.Backup{Checkpoint: appspec.CheckpointOff}})
	request := sampleDeploymentRequest()
	restored := []RestoredVolume{{Key: "db", From: RestoreSource{Key: "db", Backup: "4f1c"}}}
	withEnv := databaseSpec()
	withEnv.EnvSet = sampleEnvSet()
	return map[string]Command{
		"05-put-service-level-19-env-set":       PutService{Spec: withEnv},
		"05-put-service-level-19-checkpoint":    PutService{Spec: spec},
		"05-put-service-level-19-deployment":    PutService{Spec: databaseSpec(), Deployment: request},
		"06-remove-service-level-19-deployment": RemoveService{Name: "web", Deployment: request},
		"21-roll-back-level-19-deployment":      RollBack{Service: "web", Left: 2, To: 1, Deployment: request},
		"27-stop-service-level-19-rollback":     StopService{Service: "web", Stopped: true, Rollback: 8},
		"101-begin-standby-level-19-checkpoint": BeginStandby{Key: "db", Seen: 7, To: "n2", ForCheckpoint: true},
		"120-begin-restore-level-19-rollback": BeginRestore{Request: "r1", Node: "n1", Volumes: restored,
			Rollback: 8},

		"180-put-project-level-19-share": PutProject{Name: "shop",
			Settings: ProjectSettings{MaxShare: 50, LowPriority: true}},

		"145-begin-checkpoint": BeginCheckpoint{Project: "shop", Request: "r1", Volumes: []string{"db"}, Timeout: 120e9,
			By: "alice"},
		"146-cancel-checkpoint": CancelCheckpoint{Project: "shop", ID: 7, Reason: "not copied in time"},
		"147-report-checkpoint": ReportCheckpoint{Project: "shop", ID: 7, Key: "db", Node: "n2", Backup: "4f1c",
			Series: 5},
		"147-report-checkpoint-lost": ReportCheckpoint{Project: "shop", ID: 7, Key: "db", Node: "n2", Error: "no copy",
			Failures: 1, Lost: true},
		"148-roll-back-project": RollBackProject{Project: "shop", To: 1, Base: 2, Atomic: true, Request: "r1",
			By: "alice", Why: "web failed"},
		"149-begin-data-rollback": BeginDataRollback{Project: "shop", To: 1, Base: 2, Volumes: []string{"db"},
			By: "alice", Why: "bad migration"},
		"150-advance-data-rollback": AdvanceDataRollback{Project: "shop", Index: 8, Failure: "node n1 is down"},
		"151-set-env": SetEnv{Request: "r1", By: "alice", Why: "rotation",
			Services: []ServiceEnv{{Service: "web", Base: 2, Values: map[string]string{"TOKEN": "sealed:01"},
				Attachments: map[string]appspec.Attachment{"TOKEN": sampleAttachment}}}},
	}
}

func deploymentSnapshot() *State {
	spec := databaseSpec(appspec.Volume{Name: "a", Backup: &appspec.Backup{Checkpoint: appspec.CheckpointRequired}})
	spec.EnvSet = sampleEnvSet()
	standby := StandbyCopy{ID: 7, Node: "n2", At: 2000, ScheduledID: 3, ScheduledAt: 1000}
	history := ProjectHistory{
		Project: "shop",
		Deployments: []Deployment{{
			Number: 2, Index: 8, At: 3000, By: "alice", Request: *sampleDeploymentRequest(),
			Services: []DeployedService{{Name: "db", Revision: 3, Rollout: 2, Changed: true, Outcome: Failed,
				Stopped: true}},
			Dropped: []string{"cache"}, Outcome: Rolling, Reason: "it was canceled", AfterFailure: true,
			To: 1, Volumes: []string{"a"}, Undo: 1, Migrated: true, NewImage: true, NextCheckpoint: 6,
			MigratedNext: true, NextMigration: 3500,
		}},
		Checkpoints: []Checkpoint{{
			ID: 6, Request: "r1", At: 1500, Deadline: 121_500, Repository: "5fe1", BeforeRestore: true, Canceled: true,
			Volumes: []CheckpointVolume{{Key: "a", Copy: standby, Backup: "4f1c", Lost: true}},
			Failure: BackupFailure{At: 2500, Count: 1, Reason: "no space"},
		}},
		Rollback: DataRollback{Phase: RollbackRestoring, Since: 3000, Index: 8, Source: 6, Pending: []string{"a"},
			Replaced: true, Running: []string{"db"}},
	}
	revision := Revision{Number: 1, Build: 1, Spec: spec, SkipsBefore: true, DataRestored: true}
	run := StandbyRun{ID: 9, From: "n1", To: "n3", Method: appspec.QuiescePause, Phase: StandbyCopying,
		ForCheckpoint: true}
	return &State{Level: DeploymentLevel, Applied: 9,
		Projects:  []Project{{Name: "shop", Settings: ProjectSettings{MaxShare: 50, LowPriority: true}}},
		Services:  []Service{{Name: "db", Spec: spec, Revisions: []Revision{revision}, Size: ServiceSize{900, 80_000}}},
		Backups:   []BackupRecord{{Key: "a", Standby: standby, Run: run}},
		Events:    []Event{{Index: 9, Kind: "volume-removed", Reason: "b", Share: "shop"}},
		Histories: []ProjectHistory{history}}
}

func migrationSnapshot() *State {
	migration := Deployment{Number: 1, Migrated: true, MigratedBy: []string{"web"}, MigratedAt: 3500,
		RemovedVolumes: []string{"data"}}
	return &State{Level: IntegrityLevel, Applied: 9, Projects: []Project{{Name: "shop"}},
		Histories: []ProjectHistory{{Project: "shop", Deployments: []Deployment{migration}}}}
}
