package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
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

// JoinOr formats words as "a, b or c".
func JoinOr[T ~string](words []T) string {
	var out strings.Builder
	for i, w := range words {
		switch {
		case i > 0 && i == len(words)-1:
			out.WriteString(" or ")
		case i > 0:
			out.WriteString(", ")
		}
		out.WriteString(string(w))
	}
	return out.String()
}

var chaosRoutes = []route{
	{"POST /v1/chaos", withBody((*Server).chaos),
		adminOrNode, denied, action("chaos", "service", "fault").unless(dryInBody)},
}

func (s *Server) chaos(w http.ResponseWriter, r *http.Request, o ChaosRequest) {
	err := o.Check()
	if err == nil && o.Local && s.identify(r).Node == "" {
		err = fmt.Errorf("%w: local is reserved for requests between nodes: omit it", ErrBadRequest)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	// A pause can be longer than the server's read timeout.
	if err := http.NewResponseController(w).SetReadDeadline(time.Time{}); err != nil {
		writeError(w, err)
		return
	}
	t, err := s.backend.Faults.Chaos(r.Context(), o, s.callerName(r))
	reply(w, t, err)
}

// Chaos injects a fault. For a pause it returns when the pause is over; canceling ctx ends the
// pause.
func (c *Client) Chaos(ctx context.Context, o ChaosRequest) (t ChaosTarget, err error) {
	return t, c.call(ctx, http.MethodPost, "/v1/chaos", o, &t)
}
