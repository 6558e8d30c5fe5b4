package server

import (
	"bytes"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

func TestAnonymousBodyIsLimited(t *testing.T) {
	n, _ := startLeader(t)
	h := newTestServer(n, WithIdentify(func(*http.Request) api.Identity { return api.Identity{Key: "k"} })).routes()
	for size, want := range map[int]int{100: http.StatusConflict, maxAdmitBody + 1: http.StatusRequestEntityTooLarge} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", "/v1/admit", strings.NewReader(`{"protocol":1}`+strings.Repeat(" ", size-14))))
		if w.Code != want {
			t.Errorf("%d bytes: %d %s", size, w.Code, w.Body)
		}
	}
}

// Each attempt that is let through is counted once, with its result.
func TestRateLimitedJoinIsRefusedBeforeReading(t *testing.T) {
	n, _ := startLeader(t)
	h := newTestServer(n).routes()
	post := func(body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", "/v1/admit", strings.NewReader(body)))
		return w
	}
	if w := post(`{"protocol":1}`); w.Code != http.StatusConflict || len(n.joinResults) != 1 || !errors.Is(n.joinResults[0], api.ErrNotMember) {
		t.Errorf("%d %s, %v", w.Code, w.Body, n.joinResults)
	}
	if w := post("{"); w.Code != http.StatusBadRequest || len(n.joinResults) != 2 || !errors.Is(n.joinResults[1], api.ErrBadRequest) {
		t.Errorf("%d %s, %v", w.Code, w.Body, n.joinResults)
	}
	n.rateLimited = true
	began := time.Now()
	if w := post("{"); time.Since(began) < rateLimitDelay || w.Code != http.StatusTooManyRequests || !strings.Contains(w.Body.String(), "wait 7s") || len(n.joinResults) != 2 {
		t.Errorf("%d %s, %v", w.Code, w.Body, n.joinResults)
	}
}

// Any anonymous request is refused in the standard error format.
func FuzzJoinBody(f *testing.F) {
	f.Add([]byte(`{"node":{"id":"n2","raft_addr":"10.0.0.2:7481"},"secret":"AAAA","request":"AAAA","now":1,"protocol":1}`))
	f.Add([]byte(`{"protocol":1e99}`))
	n := &fakeNode{Store: fsm.NewStore()}
	h := newTestServer(n).routes()
	f.Fuzz(func(t *testing.T, body []byte) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("POST", "/v1/admit", bytes.NewReader(body)))
		n.joinResults = nil
		if w.Code < 400 || w.Code >= 500 || !strings.HasPrefix(w.Body.String(), `{"error":{"code":`) {
			t.Errorf("%q: %d %s", body, w.Code, w.Body)
		}
	})
}
