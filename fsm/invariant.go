package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// Check returns the first invariant that s violates, or nil. Tests call it after every command, and
// Restore calls it before accepting a snapshot.
func Check(s *State) error {
	for _, check := range []func(*State) error{checkOrder, checkReboot, checkRows, checkNextPorts, checkRevisions,
		checkTurns, checkEvents, checkTrust, checkImages, checkCertificates, checkServiceAddresses, checkVolumeRecords,
		checkStandbyRuns, checkRestores, checkJobRuns, checkNotifications, checkProjects, checkHistories, checkSleep,
		checkKeptEnv, checkLevel} {
		if err := check(s); err != nil {
			return fmt.Errorf("invariant broken at index %d: %w", s.Applied, err)
		}
	}
	return nil
}

// checkOrder checks that every list is sorted and has no duplicate keys.
func checkOrder(s *State) error {
	checkSorted := func(what string, n int, order func(i int) int) error {
		for i := 1; i < n; i++ {
			if order(i) >= 0 {
				return fmt.Errorf("%s: entry %d is not after entry %d", what, i, i-1)
			}
		}
		return nil
	}

	return cmp.Or(
		checkSorted("services", len(s.Services), func(i int) int {
			return cmp.Compare(s.Services[i-1].Name, s.Services[i].Name)
		}),
		checkSorted("nodes", len(s.Nodes), func(i int) int { return cmp.Compare(s.Nodes[i-1].ID, s.Nodes[i].ID) }),
		checkSorted("containers", len(s.Containers), func(i int) int {
			a, b := &s.Containers[i-1], &s.Containers[i]
			return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Number, b.Number))
		}),
		checkSorted("leases", len(s.Leases), func(i int) int {
			a, b := &s.Leases[i-1], &s.Leases[i]
			return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Node, b.Node))
		}),
	)
}

// checkRows checks that each row has a service, a node, a unique port and consistent fields.
func checkRows(s *State) error {
	ports := map[int]string{}
	for _, c := range s.Containers {
		name := fmt.Sprintf("%s/%d", c.Service, c.Number)
		if other, taken := ports[c.Port]; taken {
			return fmt.Errorf("%s and %s share port %d", other, name, c.Port)
		}
		ports[c.Port] = name

		_, hasService := s.Service(c.Service)
		_, hasNode := s.Node(c.Node)
		switch {
		case !hasService:
			return fmt.Errorf("%s has no service", name)
		case !hasNode:
			return fmt.Errorf("%s is on unknown node %q", name, c.Node)
		case c.Number < 1 || c.Generation < 1:
			return fmt.Errorf("%s has generation %d", name, c.Generation)
		case !slices.Contains([]Phase{Running, Draining, Stopped}, c.Desired):
			return fmt.Errorf("%s has the invalid desired phase %q", name, c.Desired)
		case !slices.Contains([]Phase{Pending, Starting, Running, Stopped}, c.Observed):
			return fmt.Errorf("%s has the invalid observed phase %q", name, c.Observed)
		case c.Status && c.Observed != Running:
			return fmt.Errorf("%s is healthy but %s", name, c.Observed)
		case c.NextNode != "" && c.Desired == Running:
			return fmt.Errorf("%s should be running, but is also due to restart on %s", name, c.NextNode)
		case c.Index > s.Applied || c.Created > c.Index:
			return fmt.Errorf("%s was created at index %d and modified at index %d", name, c.Created, c.Index)
		}
	}

	return nil
}

// checkRevisions checks that revisions are in order, that the newest has the service's spec, and
// that every row's build has a revision.
func checkRevisions(s *State) error {
	for _, sv := range s.Services {
		builds := map[uint64]bool{}
		last := uint64(0)
		for _, r := range sv.Revisions {
			if r.Number <= last || r.Build < 1 || r.Build > r.Number {
				return fmt.Errorf("%s: revision %d of build %d comes after %d", sv.Name, r.Number, r.Build, last)
			}
			last, builds[r.Build] = r.Number, true
		}

		if !appspec.SameSpec(sv.Newest().Spec, sv.Spec) {
			return fmt.Errorf("the spec of %s differs from its revision %d", sv.Name, last)
		}

		for _, c := range s.Rows(sv.Name) {
			if !builds[c.Build] {
				return fmt.Errorf("%s/%d has build %d, which no revision describes", c.Service, c.Number, c.Build)
			}
		}
	}

	return nil
}

// checkServiceAddresses checks that no two services share an internal address.
func checkServiceAddresses(s *State) error {
	owners := map[int]string{}
	for _, sv := range s.Services {
		if other, taken := owners[sv.AddressNumber]; taken && sv.AddressNumber != 0 {
			return fmt.Errorf("%s and %s share the internal address %d", other, sv.Name, sv.AddressNumber)
		}
		owners[sv.AddressNumber] = sv.Name

		for _, number := range sv.ReplicaAddresses {
			if other, taken := owners[number]; taken {
				return fmt.Errorf("%s and a replica of %s share the internal address %d", other, sv.Name, number)
			}
			owners[number] = sv.Name
		}
	}

	for _, r := range s.ReservedAddresses {
		if other, taken := owners[r.Number]; taken {
			return fmt.Errorf("address %d is reserved for %s, but belongs to %s", r.Number, r.Service, other)
		}
		owners[r.Number] = r.Service
	}

	return nil
}

// checkTurns checks that every leased turn was issued, and to only one node.
func checkTurns(s *State) error {
	for i, l := range s.Leases {
		sv, ok := s.Service(l.Service)
		if !ok {
			return fmt.Errorf("lease of %s on %s has no service", l.Service, l.Node)
		}
		if l.From+l.Count > sv.Turn {
			return fmt.Errorf("lease of %s on %s ends at %d, but only %d turns were issued", l.Service, l.Node, l.From+l.Count, sv.Turn)
		}

		for _, o := range s.Leases[:i] {
			if o.Service == l.Service && o.From < l.From+l.Count && l.From < o.From+o.Count {
				return fmt.Errorf("nodes %s and %s hold the same turns of %s", o.Node, l.Node, l.Service)
			}
		}
	}

	for _, sv := range s.Services {
		for i := 1; i < len(sv.Buckets); i++ {
			if sv.Buckets[i-1].Second >= sv.Buckets[i].Second {
				return fmt.Errorf("buckets of %s are not in order", sv.Name)
			}
		}
	}

	return nil
}

// checkEvents checks that the event log is bounded and in order.
func checkEvents(s *State) error {
	limit := maxSharedEvents
	if s.AtLevel() < DeploymentLevel {
		limit = MaxEvents
	}
	if len(s.Events) > limit {
		return fmt.Errorf("too many events: %d", len(s.Events))
	}
	for i := 1; i < len(s.Events); i++ {
		if s.Events[i-1].Index > s.Events[i].Index {
			return fmt.Errorf("event %d is older than the one before", i)
		}
	}
	return nil
}
