package api

import (
	"context"
	"net/http"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Status is the state of the cluster as seen by one node.
type Status struct {
	ClusterID   string          `json:"cluster_id"`
	Leader      string          `json:"leader"` // empty when there is none
	Term        uint64          `json:"term"`
	CommitIndex uint64          `json:"commit_index"`
	Quorum      bool            `json:"quorum"`
	TurnMode    string          `json:"turn_mode"` // leased, exact or local
	Services    []ServiceStatus `json:"services"`
	Nodes       []NodeInfo      `json:"nodes"`
	Pending     []Pending       `json:"pending"`
	Impaired    []Impairment    `json:"impaired"`
	// WireGuard is absent if the tunnel between nodes was never turned on or off.
	WireGuard fsm.WireGuardMode `json:"wireguard,omitempty"`
	Upgrade   Upgrade           `json:"upgrade"`
	Votes     Votes             `json:"votes"`
	// Notes describe things that work but deserve attention.
	Notes []string `json:"notes,omitempty"`
	// CodedNotes are the Notes with their codes and subjects.
	CodedNotes []fsm.CodedNote `json:"coded_notes,omitempty"`
	// RehearsalOf is the cluster whose recovery this one rehearses, if any.
	RehearsalOf string `json:"rehearsal_of,omitempty"`
}

// Votes describes the Raft quorum.
type Votes struct {
	All  int `json:"all"`  // voters
	Able int `json:"able"` // voters that can acknowledge writes now
	// MayLose is how many more voters can fail without losing the quorum.
	MayLose int `json:"may_lose"`
}

// Pending is an action that the cluster will take automatically.
type Pending struct {
	What    string `json:"what"`
	Reason  string `json:"reason"`
	DueInMS int64  `json:"due_in_ms"`
	fsm.Cause
}

// Impairment is a part of the responding node that is not working properly.
type Impairment struct {
	What    string    `json:"what"`
	Reason  string    `json:"reason"`
	Since   time.Time `json:"since,omitzero"` // zero if unknown
	Meaning string    `json:"meaning"`        // the impact, and what to do
	// Subject names what is affected, if there can be several. Together with What, it identifies
	// the impairment while Reason changes.
	Subject string `json:"subject,omitempty"`
	// Node is set if the impairment is that of one machine.
	Node string `json:"node,omitempty"`
	// Expected is set on a rollback with data until it is overdue.
	Expected bool `json:"expected,omitempty"`
	// OfApplication is set if only a change to an application can end it. It fails 'orchctl status --check', but
	// holds up neither an upgrade nor a rolling reboot.
	OfApplication bool `json:"of_application,omitempty"`
}

// Status returns the state of the cluster.
func (c *Client) Status(ctx context.Context) (s Status, err error) {
	return s, c.call(ctx, http.MethodGet, "/v1/status", nil, &s)
}

// Overview is what a dashboard refreshes continuously, in one response.
type Overview struct {
	Node string `json:"node"` // the responding node
	// User and Role are those of the caller.
	User string   `json:"user"`
	Role fsm.Role `json:"role"`
	// Projects is set if the caller is scoped to them.
	Projects fsm.UserScope `json:"projects,omitempty"`
	// Addrs are the API addresses of the nodes that have not left.
	Addrs      []string                   `json:"addrs"`
	Status     Status                     `json:"status"`
	Containers []Row                      `json:"containers"`
	Services   map[string]ServiceSettings `json:"services"`
	LastEvent  uint64                     `json:"last_event"` // the index of the newest event
}

// ServiceSettings are the settings of a service that every role may read.
type ServiceSettings struct {
	Revision uint64        `json:"revision"`
	Image    string        `json:"image"`
	Project  string        `json:"project,omitempty"`
	Scale    appspec.Scale `json:"scale"`
	Manual   int           `json:"manual,omitempty"` // the fixed number of replicas; 0 means autoscaling
	Stopped  bool          `json:"stopped,omitempty"`
	Removing bool          `json:"removing,omitempty"`
	RunOnce  bool          `json:"run_once,omitempty"`
	// StopsFirst is set if an update stops each container before it starts the replacement.
	StopsFirst bool `json:"stops_first,omitempty"`
	// Preview is set if its project is a preview.
	Preview bool `json:"preview,omitempty"`
	// Steady is rollout.steady, if the spec sets it.
	Steady appspec.Duration `json:"steady,omitempty"`
}

// Overview returns the state of the cluster with all its containers.
func (c *Client) Overview(ctx context.Context) (o Overview, err error) {
	return o, c.call(ctx, http.MethodGet, "/v1/overview", nil, &o)
}
