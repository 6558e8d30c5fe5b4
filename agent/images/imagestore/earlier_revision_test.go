package imagestore

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// No node wants the image of an earlier revision, but 'orchctl run --revision' needs it.
func TestImageOfAnEarlierRevisionIsFetchedOnRequest(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the store then drops the task before its waiter runs
	for want, pullErr := range map[string]error{"pulled": nil, "registry is down": errors.New("registry is down")} {
		m := &fakeBackend{pull: func(context.Context) error { return pullErr }}
		withRunningStore(t, m, fsm.PutService{Digest: registryDigest}, func(t *testing.T, c *fakeCluster, s *Store) {
			sv, _ := c.View().Service("shop")
			mustPropose(t, c, fsm.PutService{Spec: appspec.Spec{Name: "shop", Image: "shop:8"}.WithDefaults()})
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			if id, reason, err := s.ID(ctx, sv.Newest()); err != nil || !strings.Contains(id+reason, want) {
				t.Errorf("ID = %q, %q, %v; want %q", id, reason, err, want)
			}
		})
	}
}
