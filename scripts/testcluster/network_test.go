package testcluster

import "testing"

func TestNetworkIsReservedOnce(t *testing.T) {
	if network := ReserveNetwork(); tryReserve(network) {
		t.Errorf("network %s was reserved twice", network)
	}
}
