package chaos

import (
	"fmt"
	"net/http"
	"strings"

	"orch/scripts/test/chaos/observed"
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
	// ShopRecovered is the time from Redis being healthy elsewhere until the shop serves all visitors again.
	ShopRecovered *float64 `json:"shop_recovered,omitempty"`
	// Named has the seconds until each node, the dashboard and a notification named the node of the first fault.
	Named map[string]float64 `json:"named,omitempty"`
}

// Measure computes the measurements of a record.
func Measure(r *Record) Measurements {
	m := Measurements{RequestCount: len(r.Requests), Failed: map[string]int{}}
	for _, q := range r.Requests {
		if q.Failed() {
			m.Failed[failureCause(r, q)]++
		}
	}
	if len(r.Injections) == 0 {
		return m
	}
	first := r.Injections[0]
	after := func(at int64) *float64 {
		s := float64(at-first.From) / 1e6
		return &s
	}
	var before nodeSample
	oldLeader := ""
	for _, sample := range r.freshSamples() {
		if sample.At < first.From {
			before = sample
			if sample.IsLeader {
				oldLeader = sample.node
			}
			continue
		}
		if m.Noticed == nil && (formatRows(sample) != formatRows(before) || sample.IsLeader && sample.node != oldLeader) {
			m.Noticed = after(sample.At)
		}
		if m.NewLeader == nil && sample.IsLeader && sample.node != oldLeader && oldLeader == first.Node {
			m.NewLeader = after(sample.At)
		}
		if m.Polled == nil && sample.Polled > first.From {
			m.Polled = after(sample.Polled)
		}
		if !sample.IsLeader { // a node that replays its log reports the current index before it has the rows
			continue
		}
		if sample.healthyCount() < min(r.Wanted, before.healthyCount()) {
			if m.OutOfRotation == nil {
				m.OutOfRotation = after(sample.At)
			}
			m.HealthyAgain = nil
		} else if m.OutOfRotation != nil && m.HealthyAgain == nil {
			m.HealthyAgain = after(sample.At)
		}
	}
	if won := r.electionsSince(first.From); len(won) > 0 && oldLeader == first.Node {
		m.NewLeader = after(won[0].At) // the journal is more precise than a sample
	}
	m.CaughtUp = catchUpTime(r, first)
	m.Named = namingTimes(r)
	if took, err := shopRecoveryTime(r); err == nil {
		m.ShopRecovered = new(took.Seconds())
	}
	return m
}

func catchUpTime(r *Record, injection Injection) *float64 {
	index := uint64(0)
	for _, sample := range r.freshSamples() {
		if sample.At <= injection.Reverted {
			index = sample.Applied
		}
	}
	for _, n := range r.Nodes {
		for _, sample := range n.Samples {
			if n.ID == injection.Node && index > 0 && sample.At >= injection.Reverted && sample.Applied >= index {
				return new(float64(sample.At-injection.Reverted) / 1e6)
			}
		}
	}
	return nil
}

// formatRows formats the service's rows in a sample for comparison.
func formatRows(sample nodeSample) string {
	var b strings.Builder
	for _, row := range sample.Rows {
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
	causeDropped     = "sent while the network dropped packets"
)

var acceptableCauses = []string{causeMachineLost, causeInFlight, causeOverload, causeDropped}

// failureCause returns the injected fault that explains a failed request, or else the client's
// error.
func failureCause(r *Record, q observed.Request) string {
	if q.Fault == observed.FaultMachineLost {
		return causeMachineLost
	}
	for _, injection := range r.Injections {
		if injection.MachineLost && injection.IP == q.To && q.End() >= injection.From &&
			(injection.ClientsBack == 0 || q.At <= injection.ClientsBack) {
			return causeMachineLost
		}
		if injection.KillsContainers && q.At <= injection.Injected && q.End() >= injection.From {
			return causeInFlight
		}
		if injection.Hangs && q.End() >= injection.From && q.Took >= observed.RequestTimeout.Microseconds() &&
			q.At <= r.outOfRotationAfter(injection.From) {
			return causeInFlight
		}
		if injection.DropsRequests && q.At <= injection.Reverted && q.End() >= injection.From {
			return causeDropped
		}
		if injection.Overloads && q.At <= injection.Injected && q.End() >= injection.From &&
			(q.Code == http.StatusServiceUnavailable || q.Took >= observed.RequestTimeout.Microseconds()) {
			return causeOverload
		}
	}
	return q.Fault
}

// outOfRotationAfter returns the first time after at when a container was seen out of rotation, or
// 0 if none was.
func (r *Record) outOfRotationAfter(at int64) int64 {
	for _, sample := range r.freshSamples() {
		if sample.At > at && sample.healthyCount() < r.Wanted {
			return sample.At
		}
	}
	return 0
}
