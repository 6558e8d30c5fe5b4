package api

import (
	"context"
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
