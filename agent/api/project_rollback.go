package api

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"time"

	"orch/agent/api/plan"
	"orch/agent/api/scope"
	"orch/agent/api/specfile"
	"orch/fsm"
)

// ProjectRollbackRequest is the body of a project's rollback.
type ProjectRollbackRequest struct {
	// To is the deployment to return to. Without data, 0 lets the cluster choose.
	To uint64 `json:"to,omitempty"`
	// Base, if set, makes the request fail unless that is still the latest deployment.
	Base uint64 `json:"base,omitempty"`
	// Atomic undoes the latest deployment, which must be a failed 'apply --atomic'.
	Atomic bool `json:"atomic,omitempty"`
	// Volumes chooses among those of the checkpoint, in a rollback with data.
	Volumes []string `json:"volumes,omitempty"`
	Why     string   `json:"why,omitempty"`
	Dry     bool     `json:"dry,omitempty"` // only check and plan
}

func (s *Server) rollBackProject(w http.ResponseWriter, r *http.Request, req ProjectRollbackRequest) {
	v := s.refreshProjectImages(r, req)
	project := r.PathValue("name")
	p, err := plan.ProjectRollback(v, project, req.To, req.Atomic, s.clocks(), specfile.AllowedPrefixes)
	if len(req.Volumes) > 0 {
		err = fmt.Errorf("%w: volumes: only a rollback with data restores them", ErrBadRequest)
	}
	s.replyToRollback(w, r, req, p, err, fsm.RollBackProject{Project: p.Project, To: p.To, Base: rollbackBase(req, p),
		Atomic: req.Atomic, Request: rand.Text(), By: s.callerName(r), Why: req.Why})
}

func (s *Server) rollBackData(w http.ResponseWriter, r *http.Request, req ProjectRollbackRequest) {
	v := s.refreshProjectImages(r, req)
	project := r.PathValue("name")
	p, err := plan.DataRollback(v, project, req.To, req.Volumes, s.clocks(), specfile.AllowedPrefixes)
	if req.To == 0 {
		err = fmt.Errorf("%w: a rollback with data needs the deployment to return to: "+
			"'orchctl history -p %s' lists them", ErrBadRequest, project)
	}
	s.replyToRollback(w, r, req, p, err, fsm.BeginDataRollback{Project: p.Project, To: p.To, Base: rollbackBase(req, p),
		Volumes: req.Volumes, By: s.callerName(r), Why: req.Why})
}

func rollbackBase(req ProjectRollbackRequest, p ProjectRollbackPlan) uint64 {
	if req.Base != 0 {
		return req.Base
	}
	return p.Base
}

// replyToRollback commits the command of a plan, unless the request only asks for the plan.
func (s *Server) replyToRollback(w http.ResponseWriter, r *http.Request, req ProjectRollbackRequest,
	p ProjectRollbackPlan, err error, c fsm.Command) {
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

// RollBackProject returns the services of a project to an earlier deployment. They then roll out by themselves.
func (c *Client) RollBackProject(ctx context.Context, project string,
	req ProjectRollbackRequest) (p ProjectRollbackPlan, err error) {
	err = c.call(ctx, http.MethodPost, projectPath(project)+"/rollback", req, &p)
	return p, err
}

// RollBackData begins a rollback with data, which continues in the cluster. Deployments shows its progress.
func (c *Client) RollBackData(ctx context.Context, project string,
	req ProjectRollbackRequest) (p ProjectRollbackPlan, err error) {
	err = c.call(ctx, http.MethodPost, projectPath(project)+"/data-rollback", req, &p)
	return p, err
}

// RollbackImpairments reports the unfinished rollbacks with data.
func RollbackImpairments(v *fsm.State) (out []Impairment) {
	for _, h := range v.Histories {
		if h.Rollback.InProgress() {
			d := h.Latest()
			out = append(out, Impairment{What: RollbackImpairment, Subject: h.Project, Since: time.UnixMilli(d.At),
				Reason: fmt.Sprintf("project %s is being rolled back to deployment %d with its data: %s",
					h.Project, d.To, plan.RollbackProgress(v, h.Project)),
				Meaning: fmt.Sprintf("it accepts no change until then; '%s' waits for that, and '%s' undoes it",
					v.DataRollbackCommand(h.Project, d.To, d.Volumes),
					v.DataRollbackCommand(h.Project, d.Undo, d.Volumes))})
		}
	}
	return out
}

// RollbackImpairment is the Impairment.What whose subject is a project.
const RollbackImpairment = "rollback"
