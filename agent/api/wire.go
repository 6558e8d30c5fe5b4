// Package api is the HTTP API of a node: what orchctl speaks, and what nodes say to
// each other. It owns the JSON that scripts rely on, the mapping of refusals to codes
// and back, and the way to the leader.
//
// It promises that a write is forwarded at most once, that every error has one shape
// and says what to do next, and that no body or wait is without a limit. It decides
// nothing: it asks the node that it is given.
package api

import (
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// Row is a container as `ps` shows it.
type Row struct {
	Service    string    `json:"service"`
	Number     int       `json:"number"`
	Node       string    `json:"node"`
	Addr       string    `json:"addr"` // node address:port
	Port       int       `json:"port"`
	Status     bool      `json:"status"`
	Turn       int       `json:"turn"` // 1 on the row whose turn it is
	Generation uint64    `json:"generation"`
	Phase      fsm.Phase `json:"phase"`
	Image      string    `json:"image"`
	Reason     string    `json:"reason"`
	// Degraded: it answers its health check, but its node is dead.
	Degraded bool `json:"degraded,omitempty"`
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
	Level        int            `json:"level,omitempty"` // that it knows; absent where it does not answer
	// Labels that people have given it.
	Labels map[string]string `json:"labels,omitempty"`
	// Data says what becomes of the volumes of a node that is drained or leaves.
	Data string `json:"data,omitempty"`
	// Blocked says why containers cannot move off a node that is drained or leaves.
	Blocked string `json:"blocked,omitempty"`
	// MemoryMiB is the memory of its machine; absent until the node has reported it.
	MemoryMiB int64 `json:"memory_mib,omitempty"`
	// SharesVolumes names the other nodes that have the same volume directory.
	SharesVolumes []string `json:"shares_volumes,omitempty"`
}

// Status is the state of the cluster as one node knows it.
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
	Upgrade     Upgrade         `json:"upgrade"`
	Votes       Votes           `json:"votes"`
	// Notes are what works, but deserves a look.
	Notes []string `json:"notes,omitempty"`
}

// Votes say what decisions rest on.
type Votes struct {
	All  int `json:"all"`  // nodes that have a vote
	Able int `json:"able"` // those that can acknowledge now
	// MayLose is how many more of them may be lost until nothing is decided any more.
	MayLose int `json:"may_lose"`
}

// ServiceStatus is a service as `status` shows it.
type ServiceStatus struct {
	Name string `json:"name"`
	// Hosts are the names that it answers to; absent where that is every one.
	Hosts []string `json:"hosts,omitempty"`
	// Inside: only other services reach it, by its name, and who connects to its public port.
	Inside           bool   `json:"inside,omitempty"`
	Desired          int    `json:"desired"`
	Healthy          int    `json:"healthy"`
	Min              int    `json:"min"`
	Max              int    `json:"max"`
	Turn             uint64 `json:"turn"`
	RequestsInWindow uint64 `json:"requests_in_window"`
	ScaleReason      string `json:"scale_reason"`
	// Degraded containers answer on a dead node. Healthy does not count them.
	Degraded int `json:"degraded,omitempty"`
	// Rollout is the last one, where it goes on or has failed.
	Rollout *Rollout `json:"rollout,omitempty"`
}

// Rollout is what has become of the newest version that somebody asked for.
type Rollout struct {
	Revision uint64      `json:"revision"`
	Outcome  fsm.Outcome `json:"outcome"` // rolling or failed
	Reason   string      `json:"reason"`
	Runs     uint64      `json:"runs"` // the revision that the service is at
}

// Pending is something that will happen by itself.
type Pending struct {
	What    string `json:"what"`
	Reason  string `json:"reason"`
	DueInMS int64  `json:"due_in_ms"`
}

// Impairment is a part of the answering node that does not work as it should.
type Impairment struct {
	What    string    `json:"what"`
	Reason  string    `json:"reason"`
	Since   time.Time `json:"since,omitzero"` // zero where it is not known
	Meaning string    `json:"meaning"`        // what goes on, and what to do
}

// Event is a line of `events`.
type Event struct {
	Index   uint64    `json:"index"`
	At      time.Time `json:"at"`
	Kind    string    `json:"kind"`
	Service string    `json:"service"`
	Number  int       `json:"number"`
	Node    string    `json:"node"`
	Reason  string    `json:"reason"`
	By      string    `json:"by,omitempty"` // who asked for it; empty for the cluster itself
}

// Report is what a node tells the leader of itself.
type Report struct {
	Node         string `json:"node"`
	AppliedIndex uint64 `json:"applied_index"`
	ServingIndex uint64 `json:"serving_index"`
	InFlight     []Load `json:"in_flight"`
	Version      string `json:"version"`
	// Now is the cluster's time there, in ms since the Unix epoch; 0 from an older release.
	Now int64 `json:"now,omitempty"`
	// The newest entry on its disk, committed or not.
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	// TrustIndex is the version of CAs and gossip keys that the node uses.
	TrustIndex uint64 `json:"trust_index"`
	// Fenced: its disk takes no writes, so that it acknowledges nothing.
	Fenced bool `json:"fenced,omitempty"`
	// NoLeader: it has heard no leader for longer than an election takes; where there is
	// one, its Raft port is shut, and it acknowledges nothing either.
	NoLeader bool `json:"no_leader,omitempty"`
	// Leader is whom its Raft follows at the moment, empty for nobody.
	Leader string `json:"leader,omitempty"`
	// Level is the newest of the cluster's state that it knows; see Knows.
	Level int `json:"level,omitempty"`
	// Public is where clients outside reach it.
	Public []string `json:"public,omitempty"`
	// Impaired is what it can not do for the cluster, as its leader or as the next one.
	Impaired []Impairment `json:"impaired,omitempty"`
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
}

// Verdict is what a container's own node says of its health.
type Verdict struct {
	Healthy bool   `json:"healthy"`
	Reason  string `json:"reason"`
	Silent  bool   `json:"silent,omitempty"` // nothing came in time
}

// Admission is what a joining node is told.
type Admission struct {
	ClusterID string     `json:"cluster_id"`
	Nodes     []fsm.Node `json:"nodes"`
	Epoch     uint64     `json:"epoch,omitempty"` // number of the newest recovery of the cluster
	// Token lets further nodes in; init alone says it.
	Token JoinToken `json:"token,omitzero"`
}

// Rows turns a view into what `ps` shows, sorted by service and number.
func Rows(v *fsm.State) []Row {
	rows := make([]Row, 0, len(v.Containers))
	for _, c := range v.Containers {
		n, _ := v.Node(c.Node)
		r := Row{
			Service: c.Service, Number: c.Number, Node: c.Node, Addr: fmt.Sprintf("%s:%d", n.Addr, c.Port), Port: c.Port,
			Status: c.Status, Generation: c.Generation, Phase: c.Phase(), Image: c.Image, Reason: c.Reason,
		}
		if r.Degraded = v.Degraded(c); r.Degraded {
			r.Reason = fmt.Sprintf("orchd on %s is down: it cannot reach other services, and gets requests only when no other container can take them", c.Node)
		}
		for _, volume := range v.RowVolumes(c) {
			if volume.Moving() {
				r.Reason = fmt.Sprintf("volume %s moves to %s: %s", volume.Key, volume.Move.To, v.MoveProgress(volume))
			}
		}
		if t, ok := v.TurnRow(c.Service); ok && t.Number == c.Number {
			r.Turn = 1
		}
		rows = append(rows, r)
	}
	return rows
}

// Services turns a view into the services of `status`; now is a stamp in ms.
func Services(v *fsm.State, now int64) []ServiceStatus {
	out := make([]ServiceStatus, 0, len(v.Services))
	for _, s := range v.Services {
		window := time.Duration(s.Spec.Scale.Window).Milliseconds()
		rotation := v.Rotation(s.Name)
		serving := len(rotation)
		healthy := len(slices.DeleteFunc(rotation, v.Degraded))
		out = append(out, ServiceStatus{
			Name: s.Name, Hosts: s.Spec.Hosts, Inside: !s.Spec.Public(), Desired: s.Decision.Desired, Healthy: healthy, Degraded: serving - healthy, Min: s.Spec.Scale.Min, Max: s.Spec.Scale.Max,
			Turn: s.Turn, RequestsInWindow: s.Requests(now, window), ScaleReason: s.Decision.Reason, Rollout: rolloutOf(s),
		})
	}
	return out
}

// rolloutOf is the roll-out of the newest revision, or where that is the way back from one
// that has failed, of that one.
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
	return &Rollout{r.Number, r.Outcome, r.Reason, runs}
}

func event(e fsm.Event) Event {
	return Event{Index: e.Index, At: time.UnixMilli(e.At).UTC(), Kind: e.Kind, Service: e.Service, Number: e.Number, Node: e.Node, Reason: e.Reason, By: e.By}
}
