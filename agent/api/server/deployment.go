package server

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
)

var deploymentRoutes = []route{
	{"GET /v1/projects/{name}/deployments", withHistory((*Server).listDeployments),
		anyRole, projectInPath, read("history")},
	{"POST /v1/projects/{name}/deadline", withHistory(withBody((*Server).setDeadline)),
		deploy, projectInPath, action("apply --atomic", "wait", "clear")},
}

// withHistory refuses a request unless the cluster records deployments, and has the project.
func withHistory(next routeHandler) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		lagErr := s.backend.Proposer.CatchUp(r.Context())
		refusal := checkHistory(s.view(), r.PathValue("name"))

		// An apply takes no checkpoint after a refusal, so only a node with the leader's state may give one.
		if refusal != nil || errors.Is(lagErr, api.ErrNotReady) {
			writeError(w, cmp.Or(lagErr, refusal))
			return
		}
		next(s, w, r)
	}
}

func checkHistory(v *fsm.State, project string) error {
	if v.AtLevel() < fsm.DeploymentLevel {
		return levelError(v, "the deployments of projects", fsm.DeploymentLevel)
	}
	if _, exists := v.Project(project); !exists {
		return fmt.Errorf("%w: %.80q", fsm.ErrNoSuchProject, project)
	}
	return nil
}

// now returns the cluster time (ms).
func (s *Server) now() int64 { return max(s.view().Stamp, s.backend.Status.Report().Now) }

// clocks reads the wall clock first, so that a delay makes a converted time earlier, not later.
func (s *Server) clocks() plan.Now { return plan.Now{Wall: time.Now(), Cluster: s.now()} }

func (s *Server) listDeployments(w http.ResponseWriter, r *http.Request) {
	v, project := s.wholeView(), r.PathValue("name")
	now := s.clocks()
	list := plan.Deployments(v, project, now)
	noteCrashesAfterRollback(v, project, list, now.Cluster)
	writeJSON(w, http.StatusOK, list)
}

// maxDeploymentHeader is enough for the names of all services that a project can have, if they fit in a command.
const maxDeploymentHeader = fsm.MaxCommand

// deploymentOf returns the deployment that a request names, or nil if it names none or the cluster records none.
func (s *Server) deploymentOf(r *http.Request) (request *fsm.DeploymentRequest, err error) {
	text := r.Header.Get(api.DeploymentHeader)
	if text == "" || s.view().AtLevel() < fsm.DeploymentLevel {
		return nil, nil
	}

	commands := []string{fsm.CommandApply, fsm.CommandRollback, fsm.CommandRestart}
	plain, _ := url.QueryUnescape(text) // it is then empty, which is no JSON
	request = &fsm.DeploymentRequest{}
	if len(text) > maxDeploymentHeader || json.Unmarshal([]byte(plain), request) != nil ||
		!slices.Contains(commands, request.Command) ||
		slices.ContainsFunc(request.Remaining, func(name string) bool { return url.QueryEscape(name) != name }) {
		return nil, fmt.Errorf("%w: header %s: expected at most %d bytes of escaped JSON, with a command among %v "+
			"and service names as remaining, got %.80q",
			api.ErrBadRequest, api.DeploymentHeader, maxDeploymentHeader, commands, text)
	}

	if s.view().AtLevel() < fsm.IntegrityLevel {
		request.Subject = ""
		request.Wait = 0
		request.Migrates = false
	}

	return request, nil
}

// noteCrashesAfterRollback gives the latest deployment a reason, if it is a rollback that has left services crashing.
// Its outcome is only that of its rollouts, which says nothing about the services that it has not changed.
func noteCrashesAfterRollback(v *fsm.State, project string, list []api.DeploymentInfo, now int64) {
	if len(list) == 0 || list[0].RollbackType() != fsm.RollbackOfCode || list[0].Outcome != fsm.Good {
		return
	}
	var crashing []string
	for _, sv := range v.ProjectServices(project) {
		crashes := func(c fsm.Container) bool { return api.ContainerState(v, sv, c, now) == api.StateCrashing }
		if slices.ContainsFunc(v.Rows(sv.Name), crashes) {
			crashing = append(crashing, sv.Name)
		}
	}
	if len(crashing) > 0 {
		list[0].Reason = "its revisions are rolled out, but these services are crashing: " + strings.Join(crashing, ", ")
	}
}

// removalOf is deploymentOf for the removal of a service.
func (s *Server) removalOf(r *http.Request) (*fsm.DeploymentRequest, error) {
	text := r.Header.Get(api.RemovalHeader)
	if text == "" || s.view().AtLevel() < fsm.IntegrityLevel {
		return s.deploymentOf(r)
	}
	values, err := url.ParseQuery(text)
	request := &fsm.DeploymentRequest{ID: values.Get("id"), Command: values.Get("command")}
	if err != nil || len(request.ID) > fsm.MaxReason || !fsm.IsRemovalCommand(request.Command) {
		return nil, fmt.Errorf("%w: header %s: expected id=ID&command=down or id=ID&command=service+rm, got %.80q",
			api.ErrBadRequest, api.RemovalHeader, text)
	}
	return request, nil
}

func (s *Server) setDeadline(w http.ResponseWriter, r *http.Request, req api.DeadlineRequest) {
	switch v := s.view(); {
	case v.AtLevel() < fsm.IntegrityLevel:
		writeError(w, levelError(v, "the deadlines of deployments", fsm.IntegrityLevel))
	case req.Wait < 0:
		writeError(w, fmt.Errorf("%w: wait: expected a duration such as 10m, got %s",
			api.ErrBadRequest, time.Duration(req.Wait)))
	default:
		s.proposeAndReply(w, r, fsm.SetAtomicDeadline{Project: r.PathValue("name"), Base: req.Base, Wait: req.Wait,
			Clear: req.Clear, By: s.callerName(r)})
	}
}
