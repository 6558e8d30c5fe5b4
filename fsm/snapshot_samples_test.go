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
