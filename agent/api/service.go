package api

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"orch/fsm"
)

// RevisionInfo is a revision as `history` shows it.
type RevisionInfo struct {
	Revision uint64      `json:"revision"`
	Build    uint64      `json:"build"`
	Image    string      `json:"image"`
	At       time.Time   `json:"at"`
	By       string      `json:"by"`
	Why      string      `json:"why"`
	From     uint64      `json:"from"` // the revision it rolls back to, or 0
	Outcome  fsm.Outcome `json:"outcome"`
	Reason   string      `json:"reason"`
	Changes  []Change    `json:"changes"` // compared with the previous revision
	// Lost is set if no node has its image anymore.
	Lost bool `json:"lost,omitempty"`

	Responses RolloutResponses `json:"responses,omitzero"`

	RevisionProgress
}

// RolloutResponses describes the responses of both versions in the seconds in which both served.
type RolloutResponses struct {
	New VersionResponses `json:"new"`
	Old VersionResponses `json:"old"`
	// TooFew is true if the rollout succeeded with too few requests to check rollout.max_errors.
	TooFew bool `json:"too_few,omitempty"`
	// NoResponse is true if it succeeded although the new version had responded to none of its requests.
	NoResponse bool `json:"no_response,omitempty"`
	// Regression is set if the update had the default error limit. It has the requests since the new version was last
	// within that limit, or none if it has recovered.
	Regression *ComparedResponses `json:"regression,omitempty"`
}

// ComparedResponses describes the responses of both versions in a part of a rollout.
type ComparedResponses struct {
	New VersionResponses `json:"new"`
	Old VersionResponses `json:"old"`
}

// Unresolved returns the compared requests, without those from which the new version is known to have recovered.
func (r RolloutResponses) Unresolved() ComparedResponses {
	if r.Regression != nil {
		return *r.Regression
	}
	return ComparedResponses{New: r.New, Old: r.Old}
}

// VersionResponses describes the responses of one version.
type VersionResponses struct {
	Requests int64 `json:"requests"`
	Failures int64 `json:"failures"`
	// LatencyMS is the mean time until the response header or the failure.
	LatencyMS float64 `json:"latency_ms"`
}

// RevisionProgress is what a client that waits for the newest revision needs besides its outcome.
type RevisionProgress struct {
	// Completed is set if its containers have exited with code 0 and are not restarted.
	Completed bool `json:"completed,omitempty"`
	// RunFailed is set if the service runs once and has failed.
	RunFailed bool `json:"run_failed,omitempty"`
	// Exited describes a container of the newest revision that has failed, and that its restart policy leaves down.
	Exited string `json:"exited,omitempty"`
	// BeforeFailed is set if the service's latest before command has failed it, even if it is rolled back since.
	BeforeFailed bool `json:"before_failed,omitempty"`
	// Waiting says which dependencies it waits for. Blocked is set if the user has to act.
	Waiting string `json:"waiting,omitempty"`
	Blocked bool   `json:"blocked,omitempty"`
	// AllowsDependents is set during a restart once the services that depend on this one may be restarted too.
	// The cluster replaces their containers after this service's.
	AllowsDependents bool `json:"allows_dependents,omitempty"`
}

// History returns the revisions of a service, newest first.
func (c *Client) History(ctx context.Context, service string) (list []RevisionInfo, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/services/"+url.PathEscape(service)+"/revisions", nil, &list)
}

// Scale sets the number of replicas; 0 returns the service to autoscaling.
func (c *Client) Scale(ctx context.Context, service string, count int) error {
	return c.call(ctx, http.MethodPost, "/v1/services/"+url.PathEscape(service)+"/scale", map[string]int{"count": count}, nil)
}

// Restarted is the response to a restart.
type Restarted struct {
	// Revision is the one that the restart has created. It is 0 if that is unknown.
	Revision uint64 `json:"revision,omitempty"`
	// Note says that the image's tag has moved, or that this could not be checked.
	Note string `json:"note,omitempty"`
}

// RestartService is Restart with the node's response.
func (c *Client) RestartService(ctx context.Context, service, why string) (r Restarted, err error) {
	path := "/v1/services/" + url.PathEscape(service) + "/restart"
	return r, c.call(ctx, http.MethodPost, path, map[string]string{"why": why}, &r)
}

// Restart replaces every container of a service with a rolling update.
func (c *Client) Restart(ctx context.Context, service, why string) error {
	_, err := c.RestartService(ctx, service, why)
	return err
}

// StopService stops all containers of a service, but keeps the service and its data.
func (c *Client) StopService(ctx context.Context, service string) error {
	return c.volumeCall(ctx, http.MethodPost, "/v1/services/"+url.PathEscape(service)+"/stop", nil, nil)
}

// StartService undoes StopService.
func (c *Client) StartService(ctx context.Context, service string) error {
	return c.volumeCall(ctx, http.MethodPost, "/v1/services/"+url.PathEscape(service)+"/start", nil, nil)
}

// StartPendingService starts a service whose plan had StartPending, unless a user has stopped it since.
func (c *Client) StartPendingService(ctx context.Context, service string) error {
	return c.call(ctx, http.MethodPost, "/v1/services/"+url.PathEscape(service)+"/start?if_pending=1", nil, nil)
}

// Delete removes a service.
func (c *Client) Delete(ctx context.Context, service string) error {
	return c.call(ctx, http.MethodDelete, "/v1/services/"+url.PathEscape(service), nil, nil)
}
