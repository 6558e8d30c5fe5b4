package server

import (
	"cmp"
	"context"
	"fmt"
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
			if !allowsCall(v, c, &callee.Spec) {
				c.Allow = lineThatAllows(v, c, &callee.Spec)
			}
			all.Calls = append(all.Calls, c)
		}
	}

	return all
}

// allowsCall reports whether a state allows a recorded call.
func allowsCall(v *fsm.State, c api.Call, callee *appspec.Spec) bool {
	if caller, ok := v.Service(c.Caller); ok && caller.Spec.Project == c.CallerProject {
		return v.ServiceMayCall(&caller.Spec, callee)
	}
	return v.MayCall(fsm.Caller{Project: c.CallerProject}, callee)
}

// lineThatAllows returns the api.Call.Allow of a refused call. Within a project, the caller joins a network of the
// callee. The reverse would open a database to the caller's neighbours.
func lineThatAllows(v *fsm.State, c api.Call, callee *appspec.Spec) string {
	caller, _ := v.Service(c.Caller)
	if c.CallerProject == callee.Project && len(callee.Networks) > 0 {
		var names []string
		for _, n := range append(slices.Clone(caller.Spec.Networks), callee.Networks[0]) {
			names = append(names, n.Name)
		}
		return fmt.Sprintf("networks: [%s] # in %s", strings.Join(names, ", "), caller.Spec.NameInFile())
	}

	leadsToCallee := func(n fsm.UnsharedNetwork) bool {
		return slices.Contains(n.Projects, callee.Project) && fsm.IsOnNetwork(callee, n.Name)
	}
	if slices.ContainsFunc(v.UnsharedNetworks(caller.Spec), leadsToCallee) {
		return "orchctl apply --share -p " + c.CallerProject
	}

	entry := c.CallerProject
	if p, _ := v.Project(entry); p.Preview.NameWasListed {
		entry = appspec.PreviewsPrefix + p.Preview.Parent
	}
	return "shared_with: [" + strings.Join(append(slices.Clone(callee.SharedWith), entry), ", ") + "]"
}

// newlyRefused returns those of the judged calls that are refused, but that the state before allows.
func newlyRefused(before *fsm.State, judged []api.Call) []api.Call {
	return slices.DeleteFunc(judged, func(c api.Call) bool {
		callee, _ := before.Service(c.Callee)
		return c.Allow == "" || !allowsCall(before, c, &callee.Spec)
	})
}

// cutCalls returns the recorded calls that a change of specs forbids, once its rollouts have ended.
func (s *Server) cutCalls(r *http.Request, before, after *fsm.State) []api.Call {
	settled := *after
	settled.Containers = nil

	calls := judgeCalls(&settled, s.listCalls(r, fromAllNodes)).Calls
	return slices.DeleteFunc(newlyRefused(before, calls), func(c api.Call) bool {
		_, callerStays := after.Service(c.Caller)
		callerIsRemoved := c.Caller != "" && !callerStays
		return c.Last.IsZero() || callerIsRemoved || s.hidesCall(c)
	})
}

// hidesCall reports whether the caller is outside the user's scope. The view has no callees outside it.
func (s *Server) hidesCall(c api.Call) bool {
	return s.scope != nil && s.scope.access().CheckProject(c.CallerProject) != nil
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
	calls := judgeCalls(s.view(), s.listCalls(r, fromAllNodes))
	calls.Calls = slices.DeleteFunc(calls.Calls, s.hidesCall)
	writeJSON(w, http.StatusOK, calls)
}

func (s *Server) nodeCalls(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, s.listCalls(r, fromThisNode))
}
