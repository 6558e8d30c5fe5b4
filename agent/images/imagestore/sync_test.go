package imagestore

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

func TestNodeWaitsForAPeerThatMayBeSyncingTheImage(t *testing.T) {
	put := fsm.PutService{Fingerprint: fingerprintKey}
	withRunningStore(t, &fakeBackend{}, put, func(t *testing.T, c *fakeCluster, _ *Store) {
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if got := c.recordedCopy(fingerprintKey); got.Failed {
			t.Errorf("state before n2 has reported = %+v, want no failure", got)
		}
		if _, err := c.Propose(t.Context(), fsm.HaveImage{Node: "n2", Key: fingerprintKey}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if got := c.recordedCopy(fingerprintKey); !got.Failed || !strings.Contains(got.Reason, "orchctl push") {
			t.Errorf("state when n2 lacks it too = %+v, want a failure that advises a push", got)
		}
	})
}
