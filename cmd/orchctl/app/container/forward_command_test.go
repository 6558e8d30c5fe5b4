package container_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestForwardOutlastsAnAttemptThatTheNodeHolds(t *testing.T) {
	clitest.ServeShop(t)
	var attempts atomic.Int32
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		isForward := strings.HasSuffix(r.URL.Path, "/forward")
		if isForward && attempts.Add(1) == 1 {
			<-r.Context().Done()
		} else if isForward {
			http.NotFound(w, r) // an error that only the second attempt gets
		}
		return isForward
	})
	clitest.WantRejected(t, "forward db 0:5432 --timeout 2s", "404 Not Found")
}
