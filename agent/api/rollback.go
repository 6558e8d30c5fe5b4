package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
)

// Package plan documents the fields of these types.
type (
	RolledBack          = plan.RolledBack          // the response to a rollback
	RollbackPlan        = plan.RollbackPlan        // what a rollback would do
	ProjectRollbackPlan = plan.ProjectRollbackPlan // what the rollback of a project does
)

// PlanRollback returns what RollBack would do.
func (c *Client) PlanRollback(ctx context.Context, service string, to uint64) (p RollbackPlan, err error) {
	err = c.call(ctx, http.MethodGet, fmt.Sprintf("/v1/services/%s/rollback?to=%d", url.PathEscape(service), to), nil, &p)
	return p, err
}

// RollBack rolls a service back to a revision; 0 selects the previous good one.
func (c *Client) RollBack(ctx context.Context, service string, to uint64, why string) (r RolledBack, err error) {
	return r, c.call(ctx, http.MethodPost, "/v1/services/"+url.PathEscape(service)+"/rollback", map[string]any{"to": to, "why": why}, &r)
}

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
