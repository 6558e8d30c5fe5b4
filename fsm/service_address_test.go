package fsm

import (
	"fmt"
	"testing"
)

func addressOf(t *testing.T, s *State, service string) int {
	t.Helper()
	sv, ok := s.Service(service)
	if !ok {
		t.Fatalf("service %s does not exist", service)
	}
	return sv.AddressNumber
}

func TestDeletedServiceGetsItsAddressBack(t *testing.T) {
	for level, want := range map[int]int{11: 3, 12: 1} {
		s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: level})
		for _, c := range []Command{putWithRoutes("users", "/u"), RemoveService{Name: "users"}, putWithRoutes("shop", "/s"), putWithRoutes("users", "/u")} {
			s = mustApply(t, s, c)
		}
		if got := addressOf(t, s, "users"); got != want || len(s.ReservedAddresses) > 0 {
			t.Errorf("level %d: address = %d with %v reserved, want %d and none", level, got, s.ReservedAddresses, want)
		}
	}
}

func TestReservedAddressIsUsedLast(t *testing.T) {
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: 12})
	s = mustApply(t, mustApply(t, s, putWithRoutes("users", "/u")), RemoveService{Name: "users"})
	wrapped := *s
	wrapped.LastAddressNumber = MaxServiceAddress
	if got := addressOf(t, mustApply(t, &wrapped, putWithRoutes("shop", "/s")), "shop"); got != 2 {
		t.Errorf("after a full rotation the address = %d, want 2, because 1 is reserved", got)
	}

	full := draft{State: *s}
	for n := 2; n <= MaxServiceAddress; n++ {
		full.Services = append(full.Services, Service{AddressNumber: n})
	}
	if got := full.allocateAddress("shop"); got != 1 {
		t.Errorf("with no free address the address = %d, want the reserved 1", got)
	}
}

func TestReservedAddressesAreBounded(t *testing.T) {
	s := mustApply(t, &State{}, InitCluster{ClusterID: "c1", Level: 12})
	for n := range maxReservedAddresses + 1 {
		name := fmt.Sprint("preview-", n)
		s = mustApply(t, mustApply(t, s, putWithRoutes(name, "/p")), RemoveService{Name: name})
	}
	if got := s.ReservedAddresses; len(got) != maxReservedAddresses || got[0].Service != "preview-1" {
		t.Errorf("%d addresses are reserved, the oldest for %s; want %d, the oldest for preview-1", len(got), got[0].Service, maxReservedAddresses)
	}
}
