package api

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"orch/agent/api/stats"
)

// Figures describe a service, a node or the cluster over a period. A part that was not measured is
// absent, which is not the same as zero.
type Figures struct {
	Traffic *Traffic `json:"traffic,omitempty"`
	// Usage is that of a service's containers, of a node's whole machine, or of all machines.
	Usage *Usage `json:"usage,omitempty"`
	// Replicas is absent for a node.
	Replicas *Replicas `json:"replicas,omitempty"`
	// Restarts counts the containers that crashed or failed their health check.
	Restarts uint64 `json:"restarts,omitempty"`
	// InFlight is the mean number of requests and TCP connections that were in flight or queued.
	InFlight *float64 `json:"in_flight,omitempty"`
}

// Traffic describes completed requests and TCP connections. Each belongs to the node whose proxy
// received it.
type Traffic struct {
	Requests uint64 `json:"requests"`
	Errors   uint64 `json:"errors"` // responses with status 500, 502, 503 or 504 that the client has not caused
	// RequestRate and ErrorRate are per second.
	RequestRate float64 `json:"request_rate"`
	ErrorRate   float64 `json:"error_rate"`
	// The latency percentiles are of the time to the response header. They are estimated from a histogram
	// that ends at 137 s, so that value means "or more". They are absent without requests.
	P50MS float64 `json:"p50_ms,omitempty"`
	P95MS float64 `json:"p95_ms,omitempty"`
	P99MS float64 `json:"p99_ms,omitempty"`
}

// Usage is the use of resources.
type Usage struct {
	CPU         float64 `json:"cpu"` // in cores
	MemoryBytes uint64  `json:"memory_bytes"`
	// DiskBytes is the used space of the data directory's file system. Only machines have it.
	DiskBytes uint64 `json:"disk_bytes,omitempty"`
	// PeakMemoryBytes is the most that one container used, and MemoryLimitBytes the highest limit of one.
	PeakMemoryBytes  uint64 `json:"peak_memory_bytes,omitempty"`
	MemoryLimitBytes uint64 `json:"memory_limit_bytes,omitempty"`
}

// Replicas counts containers. In a history, it is the moment of the step when the most were missing.
type Replicas struct {
	Healthy int `json:"healthy"`
	Desired int `json:"desired"`
}

// Stats are the current figures of the cluster. Traffic covers the window that ends at At, and the
// rest are the latest measurements. The window is shorter than requested if no node has counted for that long.
type Stats struct {
	At       time.Time `json:"at"`
	WindowMS int64     `json:"window_ms"`
	Cluster  Figures   `json:"cluster"`
	// The lists are sorted, and have an entry for everything that exists, measured or not.
	Services   []ServiceStats   `json:"services"`
	Nodes      []NodeStats      `json:"nodes"`
	Containers []ContainerStats `json:"containers"`
	Missing    []MissingNode    `json:"missing"`
}

// ServiceStats are the current figures of a service.
type ServiceStats struct {
	Name string `json:"name"`
	Figures
}

// NodeStats are the current figures of a node.
type NodeStats struct {
	ID string `json:"id"`
	Figures
	// Capacity is what its machine has in total.
	Capacity *Usage `json:"capacity,omitempty"`
	// Targets is the requests per second that it sends to the containers of each node, over the last
	// few seconds.
	Targets map[string]float64 `json:"targets,omitempty"`
}

// ContainerStats are the current figures of a container.
type ContainerStats struct {
	Service string `json:"service"`
	Number  int    `json:"number"`
	Node    string `json:"node"`
	// RequestRate is the requests per second from all nodes, over the last few seconds.
	RequestRate float64 `json:"request_rate"`
	Usage       *Usage  `json:"usage,omitempty"`
	// RecentRequests counts the requests from all nodes in the last two minutes.
	RecentRequests uint64 `json:"recent_requests,omitempty"`
}

// MissingNode is a node whose figures are absent or incomplete.
type MissingNode struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// StatsQuery selects the current figures.
type StatsQuery struct {
	// Service restricts Services and Containers to one service.
	Service string
	// Window is from 1 s to 5 min; 0 means 5 s.
	Window time.Duration
}

// StatsHistoryQuery selects the history of a service, of a node, or with neither, of the cluster.
type StatsHistoryQuery struct {
	Service string
	Node    string
	// Range is how far to go back, from 1 s to 30 days; 0 means an hour.
	Range time.Duration
	// Until is the end of the range; zero means now.
	Until time.Time
}

// StatsHistory has a point for every step of a range, oldest first. The step is a second for a range
// of the last 5 min, and otherwise the fewest whole minutes, or beyond two days hours, that give about
// 360 points or fewer. The last step may be incomplete, so plot rates rather than counts.
type StatsHistory struct {
	StepMS  int64         `json:"step_ms"`
	Points  []StatsPoint  `json:"points"`
	Missing []MissingNode `json:"missing"`
}

// StatsPoint has the figures of the step that starts at At. In a gap, it has only At.
type StatsPoint struct {
	At time.Time `json:"at"`
	// Nodes is how many nodes contributed. A node has no figures from when its orchd did not run.
	Nodes int `json:"nodes,omitempty"`
	Figures
}

// Stats returns the current figures of the cluster.
func (c *Client) Stats(ctx context.Context, q StatsQuery) (s Stats, err error) {
	v := url.Values{"service": {q.Service}}
	if q.Window != 0 {
		v.Set("window", q.Window.String())
	}
	return s, c.call(ctx, http.MethodGet, "/v1/stats?"+v.Encode(), nil, &s)
}

// StatsHistory returns figures over time.
func (c *Client) StatsHistory(ctx context.Context, q StatsHistoryQuery) (h StatsHistory, err error) {
	v := url.Values{"service": {q.Service}, "node": {q.Node}}
	if q.Range != 0 {
		v.Set("range", q.Range.String())
	}
	setTime(v, "until", q.Until)
	return h, c.call(ctx, http.MethodGet, "/v1/stats/history?"+v.Encode(), nil, &h)
}

// StatsSource provides the figures of single nodes.
type StatsSource struct {
	Self  string
	Now   func() int64 // cluster time in ms
	Local func(stats.Query) stats.Report
	Peer  func(id string) (*Client, error)
	// PeerDelay is added to the timeout of a query to another node.
	PeerDelay time.Duration
	// Clients returns who has sent the requests of some services to this node. It may be nil.
	Clients func(services []string) ClientCounts
}

// NodeStats returns the figures of one node. Only other nodes may call it.
func (c *Client) NodeStats(ctx context.Context, q stats.Query) (r stats.Report, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/node/stats", q, &r)
	return r, err
}

// StatsPeriodQuery selects the figures of a period within the last 30 days.
type StatsPeriodQuery struct {
	// Service or Project restrict the services.
	Service, Project string
	Since            time.Time
	Until            time.Time // zero means now
}

// StatsPeriod has the figures of a period, which is widened to whole steps. A step is a minute, or an
// hour if the period began more than two days ago.
type StatsPeriod struct {
	Since  time.Time `json:"since"`
	Until  time.Time `json:"until"`
	StepMS int64     `json:"step_ms"`
	// Services and Nodes have the totals, with the mean of Usage and without Replicas. A scoped user gets no nodes.
	Services []ServiceStats `json:"services"`
	Nodes    []NodeStats    `json:"nodes"`
	// Points has the sum of Services for every step, oldest first.
	Points []StatsPoint `json:"points"`
	// Missing lists the nodes whose share is absent or incomplete.
	Missing []MissingNode `json:"missing"`
}

// StatsPeriod returns the figures of a period.
func (c *Client) StatsPeriod(ctx context.Context, q StatsPeriodQuery) (p StatsPeriod, err error) {
	v := url.Values{"service": {q.Service}, "project": {q.Project}}
	setTime(v, "since", q.Since)
	setTime(v, "until", q.Until)
	return p, c.call(ctx, http.MethodGet, "/v1/stats/period?"+v.Encode(), nil, &p)
}
