package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/agent/api/scope"
	"orch/agent/api/specfile"
	"orch/fsm"
)

var rollbackRoutes = []route{
	{"POST /v1/projects/{name}/rollback", withHistory(withBody((*Server).rollBackProject)),
		deploy, projectInPath, action("rollback", "to", "atomic").unless(dryInBody)},
	{"POST /v1/projects/{name}/data-rollback", withHistory(withBody((*Server).rollBackData)),
		admin, projectInPath, action("rollback --with-data", "to", "volumes").unless(dryInBody)},
	{"GET /v1/services/{name}/rollback", (*Server).planRollback, deploy, serviceInPath, read("rollback")},
	{"POST /v1/services/{name}/rollback", (*Server).rollBack, deploy, serviceInPath, action("rollback", "to")},
}

func (s *Server) planRollback(w http.ResponseWriter, r *http.Request) {
	sv, err := s.lookupService(r)
	to, queryErr := queryInt(r, "to")
	var p api.RollbackPlan
	if err = errors.Join(err, queryErr); err == nil {
		err = s.checkRollbackImage(r.Context(), sv, uint64(to))
	}
	if err == nil {
		p, err = plan.Rollback(s.view(), sv, uint64(to), specfile.AllowedPrefixes)
	}
	if err == nil {
		err = s.checkScope(r.Context(), func(a scope.Access) error { return a.CheckRollback(sv.Name, p.To) })
	}
	reply(w, p, err)
}

// rollBack rolls a service back to the given revision, or to the previous good one.
func (s *Server) rollBack(w http.ResponseWriter, r *http.Request) {
	var body struct {
		To  uint64 `json:"to"`
		Why string `json:"why"`
	}

	sv, err := s.lookupService(r)
	if err == nil {
		err = readJSON(w, r, &body)
	}

	deployment, headerErr := s.deploymentOf(r)
	if err = errors.Join(err, headerErr); err != nil {
		writeError(w, err)
		return
	}

	result, err := plan.DescribeRollback(s.view(), sv, body.To, specfile.AllowedPrefixes)
	if err == nil {
		err = s.checkRollbackImage(r.Context(), sv, result.To)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	c := fsm.RollBack{Service: sv.Name, Left: result.Left, To: result.To, By: s.callerName(r), Reason: body.Why,
		Deployment: deployment}
	err = s.commit(r.Context(), idempotent, func(ctx context.Context, maybeApplied bool) error {
		_, err := s.backend.Proposer.Propose(ctx, c)
		if maybeApplied && errors.Is(err, fsm.ErrStale) {
			s.backend.Proposer.CatchUp(ctx)
			now, _ := s.view().Service(sv.Name)
			if slices.ContainsFunc(now.Revisions, func(r fsm.Revision) bool { return r.Number == c.Left+1 && r.From == c.To }) {
				return nil // the previous attempt succeeded
			}
		}
		return err
	})
	if errors.Is(err, api.ErrUnknown) { // the usual advice, to repeat the command, could undo this rollback
		err = fmt.Errorf("%w: service %s may be rolling back to revision %d; check 'orchctl history %[2]s', or repeat the command with --to %[3]d",
			api.ErrUnknown, sv.Name, c.To)
	}

	reply(w, result, err)
}

func (s *Server) rollBackProject(w http.ResponseWriter, r *http.Request, req api.ProjectRollbackRequest) {
	v := s.refreshProjectImages(r, req)
	project := r.PathValue("name")
	p, err := plan.ProjectRollback(v, project, req.To, req.Atomic, s.clocks(), specfile.AllowedPrefixes)
	if len(req.Volumes) > 0 {
		err = fmt.Errorf("%w: volumes: only a rollback with data restores them", api.ErrBadRequest)
	}
	s.replyToRollback(w, r, req, p, err, fsm.RollBackProject{Project: p.Project, To: p.To, Base: rollbackBase(req, p),
		Atomic: req.Atomic, Request: rand.Text(), By: s.callerName(r), Why: req.Why})
}

func (s *Server) rollBackData(w http.ResponseWriter, r *http.Request, req api.ProjectRollbackRequest) {
	v := s.refreshProjectImages(r, req)
	project := r.PathValue("name")
	p, err := plan.DataRollback(v, project, req.To, req.Volumes, s.clocks(), specfile.AllowedPrefixes)
	if req.To == 0 {
		err = fmt.Errorf("%w: a rollback with data needs the deployment to return to: "+
			"'orchctl history -p %s' lists them", api.ErrBadRequest, project)
	}
	s.replyToRollback(w, r, req, p, err, fsm.BeginDataRollback{Project: p.Project, To: p.To, Base: rollbackBase(req, p),
		Volumes: req.Volumes, By: s.callerName(r), Why: req.Why})
}

func rollbackBase(req api.ProjectRollbackRequest, p api.ProjectRollbackPlan) uint64 {
	if req.Base != 0 {
		return req.Base
	}
	return p.Base
}

// replyToRollback commits the command of a plan, unless the request only asks for the plan.
func (s *Server) replyToRollback(w http.ResponseWriter, r *http.Request, req api.ProjectRollbackRequest,
	p api.ProjectRollbackPlan, err error, c fsm.Command) {
	// This comes first, because the plan's error might name another project.
	denial := s.checkScope(r.Context(), func(a scope.Access) error { return a.CheckCommand(c) })
	if denial != nil && p.To != 0 {
		err = denial
	}
	if err == nil {
		err = s.checkRollbackSource(r.Context(), p)
	}
	if err == nil && !req.Dry {
		err = s.commitCommand(r.Context(), idempotent, c)
	}
	reply(w, p, err)
}
