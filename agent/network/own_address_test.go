package network

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestBriefLossOfAddressIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := []string{"brief", "brief", "", "brief", "", "lasting", "lasting", "lasting"}
		start := time.Now()
		got := waitForNewAddress(t.Context(), func() string {
			return results[time.Since(start)/addressCheckInterval-1]
		})
		if got != "lasting" {
			t.Errorf("new address = %q, want the lasting one", got)
		}
	})
}
