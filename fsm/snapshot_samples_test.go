package fsm

// level12Snapshots are states that together set every field of level 12, by the name of their fixture.
func level12Snapshots() map[string]*State {
	return map[string]*State{
		"snapshot-reserved-addresses": {Level: 12, Applied: 9, Inside: 1, ReservedAddresses: []ReservedAddress{{Service: "users", Number: 1}}},
	}
}
