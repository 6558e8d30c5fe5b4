package chaos

import (
	"fmt"
	"net/http"
	"strings"

	"orch/scripts/chaos/observed"
)

// Measurements are the columns of a run in the results table.
type Measurements struct {
	RequestCount int            `json:"requests"`
	Failed       map[string]int `json:"failed"` // by cause
	// Seconds since the first fault, or nil if the event did not occur.
	Noticed       *float64 `json:"noticed,omitempty"`    // a node shows a different table or leader
	NewLeader     *float64 `json:"new_leader,omitempty"` // only if the fault hit the leader
	OutOfRotation *float64 `json:"out,omitempty"`        // fewer containers are in rotation
	HealthyAgain  *float64 `json:"again,omitempty"`      // the desired number is healthy and stays healthy
	Polled        *float64 `json:"polled,omitempty"`     // a new leader has checked every container
	// CaughtUp is the time from reverting the first fault until the affected node has reached the
	// index that the others had at that moment.
	CaughtUp *float64 `json:"equal,omitempty"`
}

// Measure computes the measurements of a record.
func Measure(r *Record) Measurements {
	n := Measurements{RequestCount: len(r.Requests), Failed: map[string]int{}}
	for _, q := range r.Requests {
		if q.Failed() {
			n.Failed[failureCause(r, q)]++
		}
	}
	if len(r.Injections) == 0 {
		return n
	}
	first := r.Injections[0]
	after := func(at int64) *float64 {
		s := float64(at-first.From) / 1e6
		return &s
	}
	var before nodeSample
	oldLeader := ""
	for _, g := range r.freshSamples() {
		if g.At < first.From {
			before = g
			if g.IsLeader {
				oldLeader = g.node
			}
			continue
		}
		if n.Noticed == nil && (formatRows(g) != formatRows(before) || g.IsLeader && g.node != oldLeader) {
			n.Noticed = after(g.At)
		}
		if n.NewLeader == nil && g.IsLeader && g.node != oldLeader && oldLeader == first.Node {
			n.NewLeader = after(g.At)
		}
		if n.Polled == nil && g.Polled > first.From {
			n.Polled = after(g.Polled)
		}
		if !g.IsLeader { // a node that replays its log reports the current index before it has the rows
			continue
		}
		if g.healthyCount() < min(r.Wanted, before.healthyCount()) {
			if n.OutOfRotation == nil {
				n.OutOfRotation = after(g.At)
			}
			n.HealthyAgain = nil
		} else if n.OutOfRotation != nil && n.HealthyAgain == nil {
			n.HealthyAgain = after(g.At)
		}
	}
	if won := r.electionsSince(first.From); len(won) > 0 && oldLeader == first.Node {
		n.NewLeader = after(won[0].At) // the journal is more precise than a sample
	}
	n.CaughtUp = catchUpTime(r, first)
	return n
}

func catchUpTime(r *Record, b Injection) *float64 {
	index := uint64(0)
	for _, g := range r.freshSamples() {
		if g.At <= b.Reverted {
			index = g.Applied
		}
	}
	for _, n := range r.Nodes {
		for _, l := range n.Samples {
			if n.ID == b.Node && index > 0 && l.At >= b.Reverted && l.Applied >= index {
				return new(float64(l.At-b.Reverted) / 1e6)
			}
		}
	}
	return nil
}

// formatRows formats the service's rows in a sample for comparison.
func formatRows(g nodeSample) string {
	var b strings.Builder
	for _, row := range g.Rows {
		if row.Service == serviceName {
			fmt.Fprintln(&b, row)
		}
	}
	return b.String()
}

// The acceptable causes of failed requests.
const (
	causeMachineLost = "sent to a lost machine"
	causeInFlight    = "in flight on a failed container or node"
	causeOverload    = "rejected or timed out under overload"
)

// failureCause returns the injected fault that explains a failed request, or else the client's
// error.
func failureCause(r *Record, q observed.Request) string {
	if q.Fault == observed.FaultMachineLost {
		return causeMachineLost
	}
	for _, b := range r.Injections {
		if b.MachineLost && b.IP == q.To && q.End() >= b.From && (b.ClientsBack == 0 || q.At <= b.ClientsBack) {
			return causeMachineLost
		}
		if b.KillsContainers && q.At <= b.Injected && q.End() >= b.From {
			return causeInFlight
		}
		if b.Hangs && q.End() >= b.From && q.Took >= observed.RequestTimeout.Microseconds() && q.At <= r.outOfRotationAfter(b.From) {
			return causeInFlight
		}
		if b.Overloads && q.At <= b.Injected && q.End() >= b.From && (q.Code == http.StatusServiceUnavailable || q.Took >= observed.RequestTimeout.Microseconds()) {
			return causeOverload
		}
	}
	return q.Fault
}

// outOfRotationAfter returns the first time after at when a container was seen out of rotation, or
// 0 if none was.
func (r *Record) outOfRotationAfter(at int64) int64 {
	for _, g := range r.freshSamples() {
		if g.At > at && g.healthyCount() < r.Wanted {
			return g.At
		}
	}
	return 0
}
