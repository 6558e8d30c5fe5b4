package api

import (
	"context"
	"net/http"
	"slices"
)

// Fault is a kind of failure that can be injected to measure its impact.
type Fault string

// The faults that can be injected.
const (
	LeaderKilled     Fault = "leader" // kills its daemon; the containers keep running
	ContainerCrashed Fault = "crash"
	ContainerPaused  Fault = "pause"
)

// Faults lists all faults in the order in which they are injected.
var Faults = []Fault{LeaderKilled, ContainerCrashed, ContainerPaused}

// MaxPause is the longest that a container can be paused, in ms.
const MaxPause = 60_000

// ChaosRequest describes a fault to inject.
type ChaosRequest struct {
	Fault   Fault  `json:"fault"`
	Service string `json:"service,omitempty"` // empty selects the first service that can tolerate it
	Number  int    `json:"number,omitempty"`  // 0 selects any container
	PauseMS int64  `json:"pause_ms,omitempty"`
	DryRun  bool   `json:"try,omitempty"` // dry run: only report the target
	// Local marks a request forwarded to the target node after the safety check has passed.
	Local bool `json:"local,omitempty"`
}

// ChaosTarget is what a fault affects.
type ChaosTarget struct {
	Fault   Fault  `json:"fault"`
	Node    string `json:"node"`
	Service string `json:"service,omitempty"`
	Number  int    `json:"number,omitempty"`
	// From is set if the leader received the request. It transfers leadership first, so that it
	// survives to observe the result.
	From string `json:"from,omitempty"`
	// Host and Path address a service that takes requests. They are empty if there is none.
	Host string `json:"host,omitempty"`
	Path string `json:"path,omitempty"`
}

// Check validates the request.
func (r ChaosRequest) Check() error {
	switch {
	case !slices.Contains(Faults, r.Fault):
		return BadRequestf("unknown fault %q: expected %s", r.Fault, JoinOr(Faults))
	case r.Number < 0 || (r.Number > 0 && r.Service == ""):
		return BadRequestf("invalid container %q/%d: expected a service and a number from 1", r.Service, r.Number)
	case r.Fault == ContainerPaused && (r.PauseMS < 1 || r.PauseMS > MaxPause):
		return BadRequestf("invalid pause of %d ms: expected 1 to %d", r.PauseMS, MaxPause)
	}
	return nil
}

// Chaos injects a fault. For a pause it returns when the pause is over; canceling ctx ends the
// pause.
func (c *Client) Chaos(ctx context.Context, o ChaosRequest) (t ChaosTarget, err error) {
	return t, c.call(ctx, http.MethodPost, "/v1/chaos", o, &t)
}
