package main

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

func TestOlderNodeIsNamedAsTooOld(t *testing.T) {
	serveShop(t)
	interceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		isNew := strings.HasSuffix(r.URL.Path, "/audit") || strings.HasSuffix(r.URL.Path, "/forward")
		if isNew {
			http.NotFound(w, r)
		}
		return isNew
	})
	wantRejected(t, "audit", "too old to keep an audit log")
	wantRejected(t, "forward db 0:5432", "too old to forward a port")
}

func TestForwardOutlastsAnAttemptThatTheNodeHolds(t *testing.T) {
	serveShop(t)
	var attempts atomic.Int32
	interceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		isForward := strings.HasSuffix(r.URL.Path, "/forward")
		if isForward && attempts.Add(1) == 1 {
			<-r.Context().Done()
		} else if isForward {
			http.NotFound(w, r) // an error that only the second attempt gets
		}
		return isForward
	})
	wantRejected(t, "forward db 0:5432 --timeout 2s", "too old to forward a port")
}
