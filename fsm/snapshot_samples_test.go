package fsm

import "orch/fsm/appspec"

// level12Snapshots are states that together set every field of level 12, by the name of their fixture.
func level12Snapshots() map[string]*State {
	limited := samples()["05-put-service-before-timeout"].(PutService).Spec
	options := samples()["05-put-service-container-options"].(PutService).Spec
	pair := samples()["55-end-order"].(EndOrder).Pair
	return map[string]*State{
		"snapshot-certificate-fallback": {Level: 12, Applied: 9,
			ACME:         ACME{Directory: "https://acme.example/dir", Key: "sealed:00", PausedUntil: 1_700_000_060_000},
			Certificates: []Certificate{{Names: []string{"shop.example"}, Uploaded: true, Pair: pair, Priority: 2, Fallback: pair}},
		},
		"snapshot-container-options": {Level: 12, Applied: 9, Services: []Service{
			{Name: "db", Spec: options, Revisions: []Revision{{Number: 1, Build: 1, Spec: options}}},
		}},
		"snapshot-before-timeout": {Level: 12, Applied: 9, Services: []Service{
			{Name: "cart", Task: Task{Build: 1, Attempt: 1, Node: "n1", Phase: Stopped, Canceled: true}, Revisions: []Revision{{Number: 1, Build: 1}}},
			{Name: "shop", Spec: limited, Revisions: []Revision{{Number: 2, Build: 1, BeforeFrom: 2, Spec: limited}},
				Task: Task{Build: 2, Attempt: 1, Node: "n1", Phase: Running, Began: 1_700_000_000_000, TimedOut: true}},
		}},
		"snapshot-level-18-restarts": {Level: 18, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
			Services: []Service{{Name: "web", Spec: appspec.Spec{Name: "web"}, Revisions: []Revision{{Number: 1, Build: 1, Spec: appspec.Spec{Name: "web"}, Outcome: Good}}}},
			Containers: []Container{{Service: "web", Number: 1, Generation: 3, Node: "n1", Port: 8000, Desired: Running, Observed: Running, Build: 1,
				WasHealthy: true, Restarts: Restarts{Count: 2, At: 5000, Reason: "exit code 1", Series: 2}}}},
		"snapshot-node-memory":        {Level: 12, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive, MemoryMiB: 3900}}},
		"snapshot-reserved-addresses": {Level: 12, Applied: 9, LastAddressNumber: 1, ReservedAddresses: []ReservedAddress{{Service: "users", Number: 1}}},
	}
}

// level13Snapshot is a state that sets every field of level 13.
func level13Snapshot() *State {
	shop, migrate := composeLevelSpec(), samples()["05-put-service-run-once"].(PutService).Spec
	failed := JobRun{ID: 30, Node: "n1", Revision: 1, Status: JobFailed, Reason: "exit code 1", At: 1_699_920_000_000, Began: 1_699_920_001_000, Ended: 1_699_920_002_000}
	running := JobRun{ID: 43, Node: "n1", Revision: 1, Status: JobRunning, Request: "b1946ac9", Claim: "5fe1", At: 1_700_000_000_000, Began: 1_700_000_001_000}
	return &State{
		Level: 13, Applied: 50, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
		Services: []Service{
			{Name: "migrate", Spec: migrate, Revisions: []Revision{{Number: 1, Build: 1, Spec: migrate}}, Finished: []FinishedContainer{
				{Build: 1, Number: 1, Generation: 4, Created: 8, Node: "n1", Failed: true, Reason: "exit code 1", At: 1_700_000_000_000}}},
			{Name: "shop", Spec: shop, Revisions: []Revision{{Number: 1, Build: 1, Spec: shop}}, Jobs: []JobState{{
				Name: "backup", Index: 44, Schedule: "@daily Europe/Berlin", Since: 1_699_920_000_000, Next: 1_700_002_800_000,
				Done: []int64{1_699_916_400_000}, Request: "77aa", Runs: []JobRun{failed, running}, Failure: failed}}},
		},
		Containers: []Container{{Service: "shop", Number: 1, Generation: 1, Node: "n1", Port: 8080, Desired: Draining, Observed: Running, Build: 1,
			DrainDeadline: 1_700_000_030_000, NextNode: "n1", NextPort: 8002}},
	}
}

// level14Snapshot is a state that sets every field of level 14.
func level14Snapshot() *State {
	const at = 1_700_000_000_000
	db, failure := backupLevelSpec(), BackupFailure{At: at, Count: 2, Reason: "no space"}
	repository := samples()["110-set-backup-repository"].(SetBackupRepository).Repository
	return &State{
		Level: 14, Applied: 50, LastAddressNumber: 2,
		Nodes:    []Node{{ID: "n1", Status: NodeAlive}, {ID: "n2", Status: NodeAlive}},
		Services: []Service{{Name: "db", Spec: db, AddressNumber: 1, ReplicaAddresses: []int{2}, Revisions: []Revision{{Number: 1, Build: 1, Spec: db}}}},
		Containers: []Container{{Service: "db", Number: 1, Generation: 1, Node: "n1", Port: 8000, Desired: Running, Observed: Running, Build: 1,
			Ready: true, UnreadyReason: "GET /primary returned 503", Checked: true, CheckedUntil: at}},
		Volumes: []VolumeRecord{
			{Key: "db", Node: "n1", Epoch: 9, FirstEpoch: 7, LostEpoch: 8, State: VolumeReady, StoppedForCopy: true, Index: 10},
			{Key: "media", Node: "n1", Epoch: 9, State: VolumeReady, Restoring: true, Index: 10},
		},
		UsedReplicas: []string{"wal.1"}, BackupRepository: &repository,
		Backups: []BackupRecord{{
			Key: "db", Requested: true, CopyFailure: failure, FailedID: 35, FailedOn: "n2", PausedUntil: at,
			Standby: StandbyCopy{ID: 30, Node: "n2", Epoch: 9, At: at, Bytes: 100, Dump: true, Slot: 1, FreezeMS: 80, Missing: true},
			Run: StandbyRun{ID: 42, From: "n1", To: "n3", Method: appspec.QuiesceStop, Epoch: 9, Slot: 1, At: at, FreezeMS: 80, Phase: StandbyFrozen,
				Since: at, Deadline: at + 30_000, Bytes: 100},
			History: BackupHistory{Newest: StoredBackup{ID: "4f2a9c1e", Copy: 30, At: at}, Failure: failure, PruneFailure: failure, Series: 20},
			Verification: Verification{Passed: at, Failure: failure, Ended: 33, Requested: true,
				Run: VerificationRun{ID: 43, Node: "n2", Revision: 1, Backup: "4f2a9c1e", Began: at}},
			Lease: VolumeLease{Epoch: 9, Delay: 120e9},
		}},
		Restores: []VolumeRestore{{
			ID: 44, Request: "b1946ac9", Node: "n2", Phase: RestoreFrozen, Since: at, Automatic: true, LossIndex: 40, OwnerLost: true, Failures: 1, Reason: "no space",
			Volumes: []RestoredVolume{{Key: "media", Epoch: 9, From: RestoreSource{Key: "media", Copy: 30, Node: "n2", Backup: "4f2a9c1e", At: at, Dump: true}}},
		}},
	}
}

// level15Snapshot is a state that sets every field of level 15.
func level15Snapshot() *State {
	spec, total := trafficLevelSpec(), samples()["29-report-responses"].(ReportResponses).Total
	return &State{Level: 15, Applied: 50, Nodes: []Node{{ID: "n1", Status: NodeAlive}}, Services: []Service{{
		Name: "acts", Spec: spec, ResponseReports: []ResponseReport{{Node: "n1", Total: total}},
		Revisions: []Revision{{Number: 2, Build: 2, Spec: spec, Outcome: Rolling, Responses: total}},
	}}}
}

// level16Snapshot is a state that sets every field of level 16.
func level16Snapshot() *State {
	update := samples()["162-update-alerts"].(UpdateAlerts)
	return &State{Level: 16, Applied: 50, Notifications: Notifications{
		Alerts: update.Put, Queue: update.Notices, Seq: 4, EventIndex: 41, Index: 42,
		Targets: []NotifyTarget{{
			Name: "ops", Format: NotifyJSON, URL: "sealed:00", SigningSecret: "sealed:01", Created: 9, Cursor: 3,
			DeliveredAt: 1_700_000_000_000, Dropped: 1, Failure: samples()["163-report-delivery"].(ReportDelivery).Failure,
		}},
	}}
}

// level17Snapshot is a state that sets every field of level 17.
func level17Snapshot() *State {
	return &State{Level: 17, Applied: 50, WireGuard: WireGuard{Mode: WireGuardOn, Peers: []WireGuardPeer{
		{Node: "n1", NodeKey: "5fe1", Number: 1, PublicKey: wireGuardReport(1, true).PublicKey, BindAddr: "10.0.0.1", Ready: true},
	}}}
}

func projectSnapshot() *State {
	spec := samples()["05-put-service-level-18-share"].(PutService).Spec
	return &State{
		Level: 18, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
		Services: []Service{{Name: "db", Spec: spec, Revisions: []Revision{{Number: 1, Build: 1, Spec: spec}}}},
		Containers: []Container{{Service: "db", Number: 1, Generation: 1, Node: "n1", Port: 8000, Desired: Running, Observed: Running, Build: 1,
			OnDefaultNetwork: true}},
		Images: []KeptImage{{Key: "1:a0b1", Name: "app:latest", ProjectNames: []ProjectImageName{{"shop", "app:latest"}}}},
		Events: []Event{{Index: 9, Kind: "project-isolated", Project: "shop"}},
		Trust:  Trust{Users: []User{{Name: "ci", Role: RoleDeploy, Key: "k", Projects: "shop"}}},
		Projects: []Project{{Name: "shop", Isolated: true, Settings: samples()["180-put-project"].(PutProject).Settings, Index: 9, Created: 7,
			Names: []string{"db"}, Upgraded: 1_700_000_000_000, OutsideNames: []string{"cache"}, KeptVolumes: []string{"data"},
			KeptServices: []string{"db"}, DeletableVolumes: []string{"data"}}},
	}
}
