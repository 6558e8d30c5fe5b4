package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Package plan documents the fields of these types.
type (
	DeploymentInfo = plan.DeploymentInfo // a line of a project's `history`
	WayBackInfo    = plan.WayBackInfo    // how a project can return to a deployment
)

// Deployments returns the deployments of a project, newest first.
func (c *Client) Deployments(ctx context.Context, project string) (list []DeploymentInfo, err error) {
	err = c.call(ctx, http.MethodGet, projectPath(project)+"/deployments", nil, &list)
	return list, err
}

// DeploymentHeader has the fsm.DeploymentRequest of a change, as escaped JSON.
const DeploymentHeader = "Orch-Deployment"

type deploymentKey struct{}

// WithDeployment returns a context with which Apply, Delete, Restart and RollBack belong to a deployment.
// Without one, each is a deployment of its own.
func WithDeployment(ctx context.Context, r fsm.DeploymentRequest) context.Context {
	return context.WithValue(ctx, deploymentKey{}, r)
}

func setDeploymentHeader(ctx context.Context, header http.Header) {
	if r, ok := ctx.Value(deploymentKey{}).(fsm.DeploymentRequest); ok {
		if fsm.IsRemovalCommand(r.Command) {
			setRemovalHeader(header, r)
			return
		}
		r.Why = fmt.Sprintf("%.*s", fsm.MaxReason, r.Why) // the state keeps no more
		text, _ := json.Marshal(r)                        // it has only strings and numbers
		header.Set(DeploymentHeader, url.QueryEscape(string(text)))
	}
}

// RemovalHeader makes the requests of one 'down' or 'service rm' a single line in the history.
const RemovalHeader = "Orch-Removal"

func setRemovalHeader(header http.Header, r fsm.DeploymentRequest) {
	header.Set(RemovalHeader, url.Values{"id": {r.ID}, "command": {r.Command}}.Encode())
}

// DeadlineRequest renews or clears the deadline of an 'apply --atomic'. fsm.SetAtomicDeadline explains its fields.
type DeadlineRequest struct {
	Base  uint64           `json:"base"`
	Wait  appspec.Duration `json:"wait,omitempty"`
	Clear bool             `json:"clear,omitempty"`
}

// SetDeadline changes when the leader rolls back a project's latest deployment, if that is an unfinished atomic one.
func (c *Client) SetDeadline(ctx context.Context, project string, req DeadlineRequest) error {
	return c.call(ctx, http.MethodPost, projectPath(project)+"/deadline", req, nil)
}
