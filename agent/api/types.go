package api

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Row is a container as `ps` shows it.
type Row struct {
	Service    string        `json:"service"`
	Number     int           `json:"number"`
	Node       string        `json:"node"`
	Addr       string        `json:"addr"` // node address:port
	Port       int           `json:"port"`
	Status     bool          `json:"status"`
	Turn       int           `json:"turn"` // 1 for the row of the next turn that no node has taken
	Generation uint64        `json:"generation"`
	Phase      fsm.Phase     `json:"phase"`
	Image      string        `json:"image"`
	Reason     string        `json:"reason"`
	Code       fsm.CauseCode `json:"code,omitempty"`
	// Degraded is set if the container passes its health check but its node is dead.
	Degraded bool `json:"degraded,omitempty"`
	// Ready reports whether it gets traffic. It is absent without a readiness check.
	Ready *bool `json:"ready,omitempty"`

	State State `json:"state"`
	// Started is when it was deployed or moved to its node. A restart does not change it.
	Started time.Time `json:"started,omitzero"`
	// Restarts counts its crashes and failed health checks. A deploy or a planned move resets it.
	Restarts    int     `json:"restarts"`
	LastRestart Restart `json:"last_restart,omitzero"`
	// ExactTurn is set if its service has 'turn: exact'. Only then does Turn mark the row of the next request.
	ExactTurn bool `json:"exact_turn,omitempty"`
	// StopSkipped is set if its node cannot stop it, and its service has gone on without waiting for that.
	StopSkipped bool `json:"stop_skipped,omitempty"`
}

// NodeInfo is a node as `nodes` shows it.
type NodeInfo struct {
	ID           string         `json:"id"`
	Addr         string         `json:"addr"`
	ProxyAddr    string         `json:"proxy_addr"`
	Role         string         `json:"role"` // leader, voter or nonvoter
	Status       fsm.NodeStatus `json:"status"`
	AppliedIndex uint64         `json:"applied_index"`
	Version      string         `json:"version"`
	Level        int            `json:"level,omitempty"` // the level it supports; absent if it does not respond
	// Labels are set by users.
	Labels map[string]string `json:"labels,omitempty"`
	// Data says what happens to the volumes of a draining or leaving node.
	Data string `json:"data,omitempty"`
	// Blocked says why containers cannot move off a draining or leaving node.
	Blocked string `json:"blocked,omitempty"`
	// Remaining says what still needs a draining or leaving node. Drained is set once nothing does.
	Remaining string `json:"remaining,omitempty"`
	Drained   bool   `json:"drained,omitempty"`
	// MemoryMiB is the memory of its machine; absent until the node has reported it.
	MemoryMiB int64 `json:"memory_mib,omitempty"`
	// SharesVolumes names the other nodes that have the same volume directory.
	SharesVolumes []string `json:"shares_volumes,omitempty"`
	// BindAddr is the address on its machine, if NAT maps Addr to that.
	BindAddr string `json:"bind_addr,omitempty"`
	// PortsDeferred is set while it leaves its HTTP and HTTPS ports to Docker; see Client.OpenPorts.
	PortsDeferred bool `json:"ports_deferred,omitempty"`
	// EngineConfined is set if its Docker is a snap, which cannot mount the node's volumes and files.
	EngineConfined bool `json:"engine_confined,omitempty"`
}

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
	// WireGuard is absent if the tunnel between nodes was never turned on.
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

// ServiceStatus is a service as `status` shows it.
type ServiceStatus struct {
	Name string `json:"name"`
	// Hosts are the host names that it serves; absent if it serves any host.
	Hosts []string `json:"hosts,omitempty"`
	// Private is set if the service is reachable only by service discovery or on its public port.
	Private          bool   `json:"inside,omitempty"`
	Desired          int    `json:"desired"`
	Healthy          int    `json:"healthy"`
	Min              int    `json:"min"`
	Max              int    `json:"max"`
	Turn             uint64 `json:"turn"`
	RequestsInWindow uint64 `json:"requests_in_window"`
	ScaleReason      string `json:"scale_reason"`
	// Scaling explains Desired in one sentence. It is absent for a fixed count.
	Scaling string `json:"scaling,omitempty"`
	// Degraded counts responsive containers on dead nodes. They are not included in Healthy.
	Degraded int `json:"degraded,omitempty"`
	// Completed is set if its containers have exited with code 0. Desired does not count them.
	Completed bool `json:"completed,omitempty"`
	// Rollout is the latest rollout, if it is in progress or has failed.
	Rollout *Rollout `json:"rollout,omitempty"`

	// Ports are the TCP ports on which every node accepts connections for it.
	Ports []appspec.PublishedPort `json:"ports,omitempty"`

	Project string `json:"project"`
	State   State  `json:"state"`
	Cause   string `json:"cause"` // what is wrong, or what an updating service waits for
	Image   string `json:"image"`
	// Ready counts the healthy containers that also pass the readiness check, if there is one.
	Ready   int       `json:"ready"`
	Created time.Time `json:"created,omitzero"`
	// Routes are the path prefixes that it serves.
	Routes []string `json:"routes,omitempty"`
	// ContainerPort is the port on which other services reach it; absent if it may not listen at all.
	ContainerPort int `json:"container_port,omitempty"`
	// Preview is set if its project is a preview, whose problems are not the cluster's.
	Preview bool `json:"preview,omitempty"`
	// Worker is set if it has never listened, and so never has more containers than replicas.
	Worker bool `json:"worker,omitempty"`
	// Blocked says which dependency it waits for, if the user has to act.
	Blocked string `json:"blocked,omitempty"`
	// Planned is set while it lacks containers because of a change that has neither failed nor is overdue.
	Planned PlannedChange `json:"planned,omitempty"`
	// Failing and Slow are set while its requests are. Neither affects State or Status.Impaired.
	Failing *RequestAlert `json:"failing,omitempty"`
	Slow    *RequestAlert `json:"slow,omitempty"`
}

// Rollout is the status of the most recently requested revision.
type Rollout struct {
	Revision uint64      `json:"revision"`
	Outcome  fsm.Outcome `json:"outcome"` // rolling or failed
	Reason   string      `json:"reason"`
	Runs     uint64      `json:"runs"` // the service's current revision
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
}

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

// Report is the state that a node reports about itself to the leader.
type Report struct {
	Node         string `json:"node"`
	AppliedIndex uint64 `json:"applied_index"`
	ServingIndex uint64 `json:"serving_index"`
	InFlight     []Load `json:"in_flight"`
	Version      string `json:"version"`
	// Now is the node's cluster time, in ms since the Unix epoch.
	Now int64 `json:"now,omitempty"`
	// LastTerm and LastIndex identify the last entry on its disk, committed or not.
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	// TrustIndex is the version of CAs and gossip keys that the node uses.
	TrustIndex uint64 `json:"trust_index"`
	// Fenced is set if its disk rejects writes, so that it cannot acknowledge entries.
	Fenced bool `json:"fenced,omitempty"`
	// NoLeader is set if it has not heard from a leader for longer than an election takes. If there
	// is a leader, the node's Raft port is blocked and it cannot acknowledge entries either.
	NoLeader bool `json:"no_leader,omitempty"`
	// Boot describes the current boot of its machine.
	Boot Boot `json:"boot,omitzero"`
	// Leader is its current Raft leader, or empty.
	Leader string `json:"leader,omitempty"`
	// Level is the newest state level that it supports; see SupportedLevel.
	Level int `json:"level,omitempty"`
	// Public lists its addresses for external clients.
	Public []string `json:"public,omitempty"`
	// PublicAPI lists where it serves the API on its HTTPS port.
	PublicAPI []netip.AddrPort `json:"public_api,omitempty"`
	// Impaired lists the leader duties that it cannot perform, now or if it is elected.
	Impaired []Impairment `json:"impaired,omitempty"`
	// Problems lists its other impairments.
	Problems []Impairment `json:"problems,omitempty"`
	// WireGuard is its problem with the tunnel between nodes, if any.
	WireGuard []Impairment `json:"wireguard,omitempty"`
	// Notes are its own lines for Status.Notes.
	Notes []string `json:"notes,omitempty"`
	// BindAddr, PortsDeferred and EngineConfined are those of its NodeInfo.
	BindAddr       string `json:"bind_addr,omitempty"`
	PortsDeferred  bool   `json:"ports_deferred,omitempty"`
	EngineConfined bool   `json:"engine_confined,omitempty"`
	// StateHashes are the newest hashes of its state, oldest first.
	StateHashes []StateHash `json:"state_hashes,omitempty"`
	// TLS is absent from a node of 1.0.0.
	TLS *TLSReport `json:"tls,omitempty"`
	// MemberList identifies its list of Raft members.
	MemberList   MemberList   `json:"member_list,omitzero"`
	Measurements Measurements `json:"measurements,omitzero"`
	// SinceSuccess is how long ago each recently used row last served one of its requests, by service and number.
	SinceSuccess map[string]map[int]time.Duration `json:"since_success_ns,omitempty"`
	// Origins has the services that have responded to one of its requests; see proxy.Proxy.Origins.
	Origins map[string]string `json:"origins,omitempty"`
}

// Load is the number of requests a node has in flight on a row.
type Load struct {
	Service    string `json:"service"`
	Number     int    `json:"number"`
	Generation uint64 `json:"generation"`
	InFlight   int    `json:"in_flight"`
}

// RowRef names a generation of a row.
type RowRef struct {
	Service    string `json:"service"`
	Number     int    `json:"number"`
	Generation uint64 `json:"generation"`
	// Check selects "ready" or "rollout.check" for a probe, instead of the health check.
	Check string `json:"check,omitempty"`
}

// ProbeResult is the result of a health check by the container's own node.
type ProbeResult struct {
	Healthy bool          `json:"healthy"`
	Reason  string        `json:"reason"`
	Code    fsm.CauseCode `json:"code,omitempty"`
	Silent  bool          `json:"silent,omitempty"` // the check timed out
	// Refused means that the connection was refused or closed, so the container did not answer.
	Refused bool `json:"refused,omitempty"`
}

// Admission is the response to a joining node.
type Admission struct {
	ClusterID string     `json:"cluster_id"`
	Nodes     []fsm.Node `json:"nodes"`
	Epoch     uint64     `json:"epoch,omitempty"` // number of the cluster's latest recovery
	// Token lets more nodes join. Only init returns it.
	Token JoinToken `json:"token,omitzero"`
	// Missing are the IDs of the nodes that a join on a member has not found.
	Missing []string `json:"missing,omitempty"`
}

// Rows is RowsAt for the time of the state's last command.
func Rows(v *fsm.State) []Row { return RowsAt(v, v.Stamp) }

// RowsAt converts a state to the output of `ps`, sorted by service and number. now is a timestamp in ms.
func RowsAt(v *fsm.State, now int64) []Row {
	rows := make([]Row, 0, len(v.Containers))
	next := make(map[string]int, len(v.Services)) // the number of the container whose turn it is
	exact := make(map[string]bool, len(v.Services))
	for _, sv := range v.Services {
		exact[sv.Name] = sv.Spec.Turn == "exact"
		if c, ok := v.TurnRow(sv.Name); ok {
			next[sv.Name] = c.Number
		}
	}

	for _, c := range v.Containers {
		r := rowOf(v, c, now)
		r.ExactTurn = exact[c.Service]
		if next[c.Service] == c.Number {
			r.Turn = 1
		}
		rows = append(rows, r)
	}
	return rows
}

func rowOf(v *fsm.State, c fsm.Container, now int64) Row {
	n, _ := v.Node(c.Node)
	r := Row{
		Service: c.Service, Number: c.Number, Node: c.Node, Addr: fmt.Sprintf("%s:%d", n.Addr, c.Port), Port: c.Port,
		Status: c.IsHealthy(), Generation: c.Generation, Phase: c.Phase(), Image: c.Image, Reason: DisplayRowReason(c.Reason),
		Code: c.Cause().Code, StopSkipped: c.StopSkipped,
	}.withReadiness(v, c).withState(v, c, now)
	if r.Degraded = v.Degraded(c); r.Degraded {
		r.Code = fsm.CauseOther
		r.Reason = fmt.Sprintf("orchd on %s is down: it cannot reach other services, and gets requests only when no other container can take them", c.Node)
	}
	if n.SilentSince != 0 && c.Desired == fsm.Stopped && c.Observed != fsm.Stopped && !c.StopSkipped {
		r.Code = fsm.CauseNodeFault
		r.Reason = c.Node + " cannot stop it now; 'orchctl status' shows why, and what happens next"
	}
	for _, volume := range v.RowVolumes(c) {
		if volume.Moving() {
			r.Code = fsm.CauseOther
			r.Reason = fmt.Sprintf("volume %s is moving to %s: %s", volume.Key, volume.Move.To, v.MoveProgress(volume))
		}
	}
	return r
}

// Services converts a state to the services shown by `status`. now is a timestamp in ms.
func Services(v *fsm.State, now int64) []ServiceStatus {
	out := make([]ServiceStatus, 0, len(v.Services))
	for _, s := range v.Services {
		window := time.Duration(s.Spec.Scale.Window).Milliseconds()
		rotation := slices.DeleteFunc(v.Rotation(s.Name), isNotHealthy)
		ready := slices.DeleteFunc(v.ReadyRows(s), isNotHealthy)
		serving := len(rotation)
		healthy := len(slices.DeleteFunc(rotation, v.Degraded))
		out = append(out, ServiceStatus{
			Name: s.Name, Hosts: s.Spec.Hosts, Private: !s.Spec.Public(), Desired: s.Decision.Desired, Healthy: healthy, Degraded: serving - healthy, Min: s.Spec.Scale.Min, Max: s.Spec.Scale.Max,
			Turn: s.Turn, RequestsInWindow: s.Requests(now, window), ScaleReason: s.Decision.Reason, Rollout: rolloutOf(s),
			Ports: v.PublishedPorts(s), Project: s.Spec.Project, Preview: v.IsPreview(s.Spec.Project), Image: s.Spec.Image, Created: TimeOf(s.Added),
			Ready: len(slices.DeleteFunc(ready, v.Degraded)), Routes: s.Spec.Routes, ContainerPort: knownPort(s.Spec),
			Worker: s.IsWorker(),
		}.withLifecycle(v, s).withState(v, s, now))
	}
	return out
}

// rolloutOf returns the rollout of the newest revision. If that is an automatic rollback, it
// returns the failed rollout instead.
func rolloutOf(s fsm.Service) *Rollout {
	n := len(s.Revisions)
	if n == 0 || s.Stopped {
		return nil
	}
	r, runs := s.Revisions[n-1], s.Revisions[n-1].Number
	if n > 1 && r.From != 0 && s.Revisions[n-2].Outcome == fsm.Failed {
		r = s.Revisions[n-2]
	}
	if r.Outcome != fsm.Rolling && r.Outcome != fsm.Failed {
		return nil
	}
	return &Rollout{r.Number, r.Outcome, DisplayRowReason(r.Reason), runs}
}

func toEvent(v *fsm.State, e fsm.Event) Event {
	return Event{
		Index: e.Index, At: time.UnixMilli(e.At).UTC(), Kind: e.Kind, Service: e.Service, Number: e.Number, Node: e.Node,
		Reason: EventReason(v, e), Code: e.Cause().Code, By: e.By, Project: e.Project,
	}
}
