package fsm

func publicAPISamples() map[string]Command { return nil }

func publicAPISnapshot() *State { return &State{Level: 18, Applied: 9} }
