package server

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

var callRoutes = []route{
	{"GET /v1/calls", (*Server).calls, anyRole, filtered, read("calls")},
	nodeRoute("GET /v1/node/calls", (*Server).nodeCalls),
}

// CallReporter lists the calls between services.
type CallReporter interface {
	// Calls returns those of this node's containers, and unless local is set those of all nodes.
	Calls(ctx context.Context, local bool) api.Calls
}

// judgeCalls merges the nodes' lists, and says which calls a state refuses. It leaves out deleted callees.
func judgeCalls(v *fsm.State, all api.Calls) api.Calls {
	byPair := func(a, b api.Call) int {
		return cmp.Or(cmp.Compare(a.CallerProject, b.CallerProject), cmp.Compare(a.Caller, b.Caller), cmp.Compare(a.Callee, b.Callee))
	}

	calls := slices.Clone(all.Calls)
	for i, c := range calls {
		if sv, ok := v.Service(c.Caller); ok && !v.IsIsolated(c.CallerProject) { // it may have been adopted
			calls[i].CallerProject = sv.Spec.Project
		}
	}

	slices.SortFunc(calls, byPair)
	all.Calls = []api.Call{}
	for _, c := range calls {
		callee, exists := v.Service(c.Callee)
		if n := len(all.Calls); n > 0 && byPair(all.Calls[n-1], c) == 0 {
			merged := &all.Calls[n-1]
			merged.Last = later(merged.Last, c.Last)
			merged.LastRefused = later(merged.LastRefused, c.LastRefused)
			merged.Open += c.Open
		} else if exists {
			c.CalleeProject, c.Allow = callee.Spec.Project, ""
			if !v.MayCall(c.CallerProject, &callee.Spec) {
				entry := c.CallerProject
				if p, _ := v.Project(entry); p.Preview.NameWasListed {
					entry = appspec.PreviewsPrefix + p.Preview.Parent
				}
				c.Allow = "shared_with: [" + strings.Join(append(slices.Clone(callee.Spec.SharedWith), entry), ", ") + "]"
			}
			all.Calls = append(all.Calls, c)
		}
	}

	return all
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// callOrigin says whose containers' calls are listed.
type callOrigin int

const (
	fromAllNodes callOrigin = iota
	fromThisNode
)

func (s *Server) listCalls(r *http.Request, origin callOrigin) api.Calls {
	if s.backend.Calls == nil {
		return api.Calls{}
	}
	return s.backend.Calls.Calls(r.Context(), origin == fromThisNode)
}

func (s *Server) calls(w http.ResponseWriter, r *http.Request) {
	// A scoped user's view has no other project's callees.
	calls := judgeCalls(s.view(), s.listCalls(r, fromAllNodes))
	calls.Calls = slices.DeleteFunc(calls.Calls, func(c api.Call) bool { return s.scope != nil && s.scope.access().CheckProject(c.CallerProject) != nil })
	writeJSON(w, http.StatusOK, calls)
}

func (s *Server) nodeCalls(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, s.listCalls(r, fromThisNode))
}
