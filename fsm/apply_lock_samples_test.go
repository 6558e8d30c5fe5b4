package fsm

func applyLockSamples() map[string]Command { return nil }

func applyLockSnapshot() *State { return &State{Level: 18, Applied: 9} }
