package fsm

// level12Snapshots are states that together set every field of level 12, by the name of their fixture.
func level12Snapshots() map[string]*State {
	limited := samples()["05-put-service-before-timeout"].(PutService).Spec
	options := samples()["05-put-service-container-options"].(PutService).Spec
	pair := samples()["55-end-order"].(EndOrder).Pair
	return map[string]*State{
		"snapshot-certificate-fallback": {Level: 12, Applied: 9,
			ACME:         ACME{Directory: "https://acme.example/dir", Key: "sealed:00", PausedUntil: 1_700_000_060_000},
			Certificates: []Certificate{{Names: []string{"shop.example"}, Own: true, Pair: pair, Priority: 2, Fallback: pair}},
		},
		"snapshot-container-options": {Level: 12, Applied: 9, Services: []Service{
			{Name: "db", Spec: options, Revisions: []Revision{{Number: 1, Build: 1, Spec: options}}},
		}},
		"snapshot-before-timeout": {Level: 12, Applied: 9, Services: []Service{
			{Name: "cart", Task: Task{Build: 1, Attempt: 1, Node: "n1", Phase: Stopped, Canceled: true}, Revisions: []Revision{{Number: 1, Build: 1}}},
			{Name: "shop", Spec: limited, Revisions: []Revision{{Number: 2, Build: 1, BeforeFrom: 2, Spec: limited}},
				Task: Task{Build: 2, Attempt: 1, Node: "n1", Phase: Running, Began: 1_700_000_000_000, TimedOut: true}},
		}},
		"snapshot-node-memory":        {Level: 12, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive, MemoryMiB: 3900}}},
		"snapshot-reserved-addresses": {Level: 12, Applied: 9, Inside: 1, ReservedAddresses: []ReservedAddress{{Service: "users", Number: 1}}},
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
