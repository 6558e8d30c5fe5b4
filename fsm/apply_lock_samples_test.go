package fsm

import "orch/fsm/appspec"

func applyLockSamples() map[string]Command {
	return map[string]Command{
		"230-lock-project":             LockProject{Project: "shop", ID: "A1", Renew: true, By: "ci"},
		"231-unlock-project":           UnlockProject{Project: "shop", ID: "A1", By: "ci"},
		"05-put-service-start-pending": PutService{Spec: appspec.Spec{Name: "web", Image: "web:1"}, Stopped: true, StartPending: true},
		"27-stop-service-if-pending":   StopService{Service: "web", IfPending: true},
	}
}

func applyLockSnapshot() *State {
	return &State{Level: 18, Applied: 9, Services: []Service{{Name: "web", Stopped: true, StartPending: true}},
		ApplyLocks: []ApplyLock{{Project: "shop", ID: "A1", By: "ci", Since: 1_700_000_000_000, Expires: 1_700_000_030_000}}}
}
