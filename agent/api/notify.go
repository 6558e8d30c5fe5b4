package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"orch/fsm"
)

// NotifyRequest adds a notification target. Name and Format are optional.
type NotifyRequest struct {
	URL    string           `json:"url"`
	Name   string           `json:"name,omitempty"`
	Format fsm.NotifyFormat `json:"format,omitempty"`
}

// AddedNotifyTarget is the response to a NotifyRequest. No other has the signing secret.
type AddedNotifyTarget struct {
	Name          string           `json:"name"`
	Format        fsm.NotifyFormat `json:"format"`
	SigningSecret string           `json:"signing_secret,omitempty"`
}

// NotifyTargetInfo describes a notification target, without its URL.
type NotifyTargetInfo struct {
	Name        string           `json:"name"`
	Format      fsm.NotifyFormat `json:"format"`
	Waiting     int              `json:"waiting"`
	Dropped     int              `json:"dropped"`
	DeliveredAt time.Time        `json:"delivered_at,omitzero"`
	// Error is that of the last attempt, if it failed.
	Error        string    `json:"error,omitempty"`
	FailingSince time.Time `json:"failing_since,omitzero"`
}

// NotifyTestResult is the outcome of a test message.
type NotifyTestResult struct {
	Name  string `json:"name"`
	Node  string `json:"node"` // the sender
	Error string `json:"error,omitempty"`
}

// NodeProblems is what only a node itself can observe.
type NodeProblems struct {
	Node      string       `json:"node"`
	Impaired  []Impairment `json:"impaired"`
	HasLeader bool         `json:"has_leader"`
	Outage    Outage       `json:"outage,omitzero"`

	StateHashes  []StateHash  `json:"state_hashes,omitempty"`
	MemberList   MemberList   `json:"member_list,omitzero"`
	Measurements Measurements `json:"measurements,omitzero"`
}

// Outage is a time without a leader, and the targets that were notified of it.
type Outage struct {
	ID       string   `json:"id"`
	Since    int64    `json:"since"` // timestamp, ms
	Notified []string `json:"notified,omitempty"`
}

// Notifier is a node's part in notifications.
type Notifier interface {
	// PrepareTarget validates a request, and returns its sealed command and the plain signing secret.
	PrepareTarget(*fsm.State, NotifyRequest) (c fsm.AddNotifyTarget, signingSecret string, err error)
	TestTarget(context.Context, fsm.NotifyTarget) NotifyTestResult
	NodeProblems() NodeProblems
}

var notifyRoutes = []route{
	{"GET /v1/notify", withNotifier((*Server).listNotifyTargets), admin, denied, read("notify ls")},
	{"POST /v1/notify", withNotifier(withBody((*Server).addNotifyTarget)),
		admin, denied, action("notify add", "name")},
	{"DELETE /v1/notify/{name}", withNotifier((*Server).removeNotifyTarget), admin, denied, action("notify rm")},
	{"POST /v1/notify/{name}/test", withNotifier((*Server).testNotifyTarget), admin, denied, action("notify test")},
	nodeRoute("GET /v1/node/problems", withNotifier((*Server).nodeProblems)),
}

func withNotifier(next routeHandler) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		if s.backend.Notifier == nil {
			http.NotFound(w, r)
			return
		}
		next(s, w, r)
	}
}

func (s *Server) nodeProblems(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, s.backend.Notifier.NodeProblems())
}

func (s *Server) listNotifyTargets(w http.ResponseWriter, _ *http.Request) {
	n, list := s.view().Notifications, []NotifyTargetInfo{}
	for _, t := range n.Targets {
		info := NotifyTargetInfo{Name: t.Name, Format: t.Format, Waiting: len(n.Undelivered(t)), Dropped: t.Dropped}
		info.DeliveredAt = TimeOf(t.DeliveredAt)
		if t.Failure.Count > 0 {
			info.Error, info.FailingSince = t.Failure.Reason, time.UnixMilli(t.Failure.Since).UTC()
		}
		list = append(list, info)
	}
	writeJSON(w, http.StatusOK, list)
}

func (s *Server) addNotifyTarget(w http.ResponseWriter, r *http.Request, request NotifyRequest) {
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return
	}

	c, secret, err := s.backend.Notifier.PrepareTarget(s.view(), request)
	c.By = s.callerName(r)
	if err == nil {
		err = s.commitCommand(r.Context(), idempotent, c)
	}
	reply(w, AddedNotifyTarget{Name: c.Name, Format: c.Format, SigningSecret: secret}, err)
}

// requestedNotifyTarget writes an error if there is no such target. It does not quote the name,
// because users may give the URL instead.
func (s *Server) requestedNotifyTarget(w http.ResponseWriter, r *http.Request) (fsm.NotifyTarget, bool) {
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return fsm.NotifyTarget{}, false
	}

	t, ok := s.view().Notifications.Target(r.PathValue("name"))
	if !ok {
		writeError(w, fmt.Errorf("%w: no notification target has this name: 'orchctl notify ls' lists the names", ErrBadRequest))
	}
	return t, ok
}

func (s *Server) removeNotifyTarget(w http.ResponseWriter, r *http.Request) {
	if t, ok := s.requestedNotifyTarget(w, r); ok {
		s.proposeAndReply(w, r, fsm.RemoveNotifyTarget{Name: t.Name, By: s.callerName(r)})
	}
}

// testNotifyTarget also ends the backoff of a target that works again.
func (s *Server) testNotifyTarget(w http.ResponseWriter, r *http.Request) {
	t, ok := s.requestedNotifyTarget(w, r)
	if !ok {
		return
	}
	result := s.backend.Notifier.TestTarget(r.Context(), t)
	if result.Error == "" && t.Failure.Count > 0 {
		c := fsm.ReportDelivery{Name: t.Name, Created: t.Created, By: s.callerName(r)}
		if err := s.commitCommand(r.Context(), idempotent, c); err != nil {
			s.log.Warn("failed to record that a notification target works again", "target", t.Name, "reason", err)
		}
	}
	writeJSON(w, http.StatusOK, result)
}

// NotifyTargets lists the notification targets.
func (c *Client) NotifyTargets(ctx context.Context) (list []NotifyTargetInfo, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/notify", nil, &list)
}

// AddNotifyTarget adds a notification target.
func (c *Client) AddNotifyTarget(ctx context.Context, r NotifyRequest) (added AddedNotifyTarget, err error) {
	return added, c.call(ctx, http.MethodPost, "/v1/notify", r, &added)
}

// RemoveNotifyTarget removes a notification target.
func (c *Client) RemoveNotifyTarget(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodDelete, "/v1/notify/"+url.PathEscape(name), nil, nil)
}

// TestNotifyTarget makes the node send a test message.
func (c *Client) TestNotifyTarget(ctx context.Context, name string) (result NotifyTestResult, err error) {
	return result, c.call(ctx, http.MethodPost, "/v1/notify/"+url.PathEscape(name)+"/test", nil, &result)
}

// NodeProblems returns the node's own problems. Only other nodes may call it.
func (c *Client) NodeProblems(ctx context.Context) (p NodeProblems, err error) {
	return p, c.call(ctx, http.MethodGet, "/v1/node/problems", nil, &p)
}
