package container_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestOlderNodeIsNamedAsTooOld(t *testing.T) {
	clitest.ServeShop(t)
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		isNew := strings.HasSuffix(r.URL.Path, "/audit") || strings.HasSuffix(r.URL.Path, "/forward")
		if isNew {
			http.NotFound(w, r)
		}
		return isNew
	})
	clitest.WantRejected(t, "audit", "too old to keep an audit log")
	clitest.WantRejected(t, "forward db 0:5432", "too old to forward a port")
}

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
	clitest.WantRejected(t, "forward db 0:5432 --timeout 2s", "too old to forward a port")
}
