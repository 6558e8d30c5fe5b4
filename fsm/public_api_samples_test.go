package fsm

func publicAPISamples() map[string]Command {
	return map[string]Command{"235-set-public-api": SetPublicAPI{Enabled: true, Hosts: []string{"orch.example:443"}, By: "alice"}}
}

func publicAPISnapshot() *State {
	return &State{Level: 18, Applied: 9, PublicAPI: PublicAPI{Enabled: true, Hosts: []string{"orch.example:443"}}}
}
