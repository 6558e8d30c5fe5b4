package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// RequestQuery selects recorded requests. With neither Failed nor Slow it selects all, also the refused and cut ones.
type RequestQuery struct {
	Services     []string // empty for all
	Project      string
	Since, Until time.Time // Until is exclusive
	Failed, Slow bool
	// Each, if not 0, asks for that many of the latest requests instead of groups, up to MaxLogTail.
	Each int
}

// RecordedRequest is a request that failed, that orch refused or cut, or whose response header took over a
// second or longer than alert.p95. Its JSON is also what a node stores.
type RecordedRequest struct {
	At      time.Time `json:"at,omitzero"` // when it ended
	Service string    `json:"service,omitempty"`
	Node    string    `json:"node,omitempty"` // whose proxy received it
	// Number and Revision are those of the last container that was tried, if any.
	Number   int    `json:"number,omitempty"`
	Revision uint64 `json:"revision,omitempty"`
	// ID is the X-Request-Id that the container got. If Count is above 1, it is that of the first request.
	ID string `json:"id,omitempty"`
	// Client is the address that the access rules use, if all the counted requests have the same. The role read
	// gets only its network, such as 198.51.100.0/24.
	Client string `json:"client,omitempty"`
	Method string `json:"method"`
	Host   string `json:"host"`
	// Path has no query, and :id for each segment that may be a number, an ID or a token.
	Path       string  `json:"path"`
	Status     int     `json:"status"`
	DurationMS float64 `json:"duration_ms"` // to the response header
	Failed     bool    `json:"failed,omitempty"`
	Slow       bool    `json:"slow,omitempty"`
	// Reason names the rule or the setting if the error is orch's own, or the response ended early.
	Reason string `json:"reason,omitempty"`
	// Count is above 1 in a flood, when it stands for similar requests. WorstMS is then the longest of them.
	Count   uint64  `json:"count"`
	WorstMS float64 `json:"worst_ms,omitempty"`
}

// OtherPaths is the path of the requests that were too diverse to be told apart.
const OtherPaths = "(other paths)"

// NoService is the service of the requests that matched no route. No service can have this name.
const NoService = "no_service"

// IsRefusal reports whether the request is recorded only for its Reason: it was refused, or its response
// was cut. Any stranger can cause such requests, so they never displace the others.
func (r RecordedRequest) IsRefusal() bool { return !r.Failed && !r.Slow }

// RequestGroup sums up the recorded requests of a service that have one method, path, status and reason.
// Refusals have groups of their own, and those of NoService are also divided by host.
type RequestGroup struct {
	Service  string    `json:"service"`
	Method   string    `json:"method"`
	Path     string    `json:"path"`
	Status   int       `json:"status"`
	Count    uint64    `json:"count"`
	MedianMS float64   `json:"median_ms"`
	WorstMS  float64   `json:"worst_ms"`
	Last     time.Time `json:"last"`
	Reason   string    `json:"reason,omitempty"`
	Refusal  bool      `json:"refusal,omitempty"` // see RecordedRequest.IsRefusal
	Host     string    `json:"host,omitempty"`    // only of NoService, whose requests have often named a wrong one
	// LastID and LastClient are those of the record at Last.
	LastID     string `json:"last_id,omitempty"`
	LastClient string `json:"last_client,omitempty"`
}

// RequestReport is the response to a RequestQuery.
type RequestReport struct {
	// Count is the number of all selected requests.
	Count uint64 `json:"count"`
	// Groups has the most frequent first, with the refusals after the others, and Requests the oldest. Each decides
	// which one is filled.
	Groups   []RequestGroup    `json:"groups"`
	Requests []RecordedRequest `json:"requests"`
	// Notices say what has expired, or could not be read.
	Notices []LogEntry `json:"notices"`
}

// Requests returns the recorded requests of all nodes.
func (c *Client) Requests(ctx context.Context, q RequestQuery) (r RequestReport, err error) {
	v := url.Values{"service": q.Services, "project": {q.Project}, "each": {strconv.Itoa(q.Each)}}
	setTime(v, "since", q.Since)
	setTime(v, "until", q.Until)
	for key, set := range map[string]bool{"failed": q.Failed, "slow": q.Slow} {
		if set {
			v.Set(key, "1")
		}
	}
	return r, c.call(ctx, http.MethodGet, "/v1/requests?"+v.Encode(), nil, &r)
}
