package api

import (
	"context"
	"io"
	"strconv"
	"time"

	"orch/fsm"
)

// Event is a line of `events`.
type Event struct {
	Index   uint64        `json:"index"`
	At      time.Time     `json:"at"`
	Kind    string        `json:"kind"`
	Service string        `json:"service"`
	Number  int           `json:"number"`
	Node    string        `json:"node"`
	Reason  string        `json:"reason"`
	Code    fsm.CauseCode `json:"code,omitempty"`
	By      string        `json:"by,omitempty"` // who requested it; empty for the cluster itself
	// Project is the project that it concerns, or that its service had at the time.
	Project string `json:"project,omitempty"`
}

// Events writes events to w, one JSON object per line.
func (c *Client) Events(ctx context.Context, follow bool, since uint64, w io.Writer) error {
	path := "/v1/events?since=" + strconv.FormatUint(since, 10)
	if follow {
		path += "&follow=1"
	}
	return c.stream(ctx, path, w)
}
