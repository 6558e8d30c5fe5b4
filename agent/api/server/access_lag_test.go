package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

// outdatedNode has not caught up. Its attempts to do so end with err.
type outdatedNode struct {
	*fakeNode
	err    error
	waited bool
}

func (n *outdatedNode) IsCurrent() bool { return false }

func (n *outdatedNode) CatchUp(context.Context) error { return n.err }

func (n *outdatedNode) WaitCurrent(context.Context) error {
	n.waited = true
	return api.IgnoreNoLeader(n.err)
}

// errorCodeOf returns the code of the error with which a server responds, or "".
func errorCodeOf(s *Server, pattern string) string {
	method, path, _ := strings.Cut(regexp.MustCompile(`\{\w+\}`).ReplaceAllString(pattern, "shop"), " ")
	w := httptest.NewRecorder()
	s.routes().ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader("{}")))
	if e, ok := api.DecodeError(w.Code, w.Body.Bytes()).(*api.Error); ok {
		return e.Code
	}
	return ""
}

func serverOf(n *outdatedNode, identify Identify) *Server {
	s := newTestServer(n, WithIdentify(identify))
	s.backend.Lag = n
	return s
}

func identifyAdmin(*http.Request) api.Identity { return api.Identity{Name: "ann", Role: fsm.RoleAdmin} }

func TestNodeBehindTheLeaderServesUsersNothingFromItsState(t *testing.T) {
	s := serverOf(&outdatedNode{fakeNode: newLeader(t), err: api.ErrNotReady}, identifyAdmin)
	exempt := 0
	for _, route := range s.routeTable() {
		if routesDuringLag[route.pattern] {
			exempt++
			continue
		}
		if route.access.minRole == "" {
			continue
		}
		if code := errorCodeOf(s, route.pattern); code != "not_ready" {
			t.Errorf("%s: code = %q, want not_ready", route.pattern, code)
		}
	}

	if exempt != len(routesDuringLag) {
		t.Errorf("only %d of the %d routes in routesDuringLag exist", exempt, len(routesDuringLag))
	}
	if code := errorCodeOf(s, "GET /v1/node/report"); code != "" {
		t.Errorf("the node's own report: code = %q, want no error", code)
	}
}

func TestNodeBehindTheLeaderServesOtherNodes(t *testing.T) {
	n := &outdatedNode{fakeNode: newLeader(t), err: api.ErrNotReady}
	s := serverOf(n, func(*http.Request) api.Identity { return api.Identity{Name: "n2", Node: "n2"} })
	if code := errorCodeOf(s, "GET /v1/ps"); code != "" || n.waited {
		t.Errorf("code = %q, waited = %t; want a response at once", code, n.waited)
	}
}

func TestRightsAreThoseAfterCatchingUp(t *testing.T) {
	granted, revoked := identifyAdmin(nil), api.Identity{Name: "ann", Refused: api.ErrRemoved}
	for want, c := range map[string]struct{ before, after api.Identity }{
		"":        {revoked, granted},
		"removed": {granted, revoked},
	} {
		n := &outdatedNode{fakeNode: newLeader(t)}
		s := serverOf(n, func(*http.Request) api.Identity {
			if n.waited {
				return c.after
			}
			return c.before
		})
		if code := errorCodeOf(s, "GET /v1/ps"); code != want {
			t.Errorf("%+v: code = %q, want %q", c, code, want)
		}
	}
}

// The node may fall behind without losing contact, which only the handler's own attempt to catch up shows.
func TestOnlyACurrentNodeDeniesThatAProjectExists(t *testing.T) {
	for lagErr, want := range map[error]string{
		nil: "no_such_project", api.ErrNotReady: "not_ready", api.ErrNoLeader: "no_leader",
	} {
		n := &outdatedNode{fakeNode: newLeader(t), err: lagErr}
		if _, err := n.FinishUpgrade(t.Context(), "ann"); err != nil {
			t.Fatal(err)
		}

		s := serverOf(n, identifyAdmin)
		s.backend.Lag = nil
		if code := errorCodeOf(s, "POST /v1/projects/{name}/checkpoints"); code != want {
			t.Errorf("catching up ends with %v: code = %q, want %q", lagErr, code, want)
		}
	}
}

func TestListsNeedNoLeader(t *testing.T) {
	s := serverOf(&outdatedNode{fakeNode: newLeader(t), err: api.ErrNoLeader}, identifyAdmin)
	for _, pattern := range []string{"GET /v1/status", "GET /v1/ps", "GET /v1/projects", "GET /v1/owners", "GET /v1/env"} {
		if code := errorCodeOf(s, pattern); code != "" {
			t.Errorf("%s: code = %q, want no error", pattern, code)
		}
	}
}
