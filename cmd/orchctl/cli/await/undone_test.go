package await_test

import (
	"encoding/json"
	"net/http"
	"sync/atomic"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
)

// The leader has committed the stop and died, and the node learns of it only from the next leader.
func TestNodeWithoutLeaderDoesNotEndAWait(t *testing.T) {
	clitest.ServeShop(t)
	var stalePolls atomic.Int32
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.URL.Path == "/v1/services/web/stop":
			stalePolls.Store(3)
		case r.URL.Path == "/v1/overview" && stalePolls.Add(-1) >= 0:
			return json.NewEncoder(w).Encode(api.Overview{Services: map[string]api.ServiceSettings{"web": {}}}) == nil
		case r.URL.Path == "/v1/status" && stalePolls.Load() > 0:
			return json.NewEncoder(w).Encode(api.Status{}) == nil
		}
		return false
	})

	clitest.WantOutput(t, "stop web", "service web is stopped")
}
