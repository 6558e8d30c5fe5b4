package chaos

import (
	"fmt"
	"net/http"
	"strings"

	"orch/scripts/chaos/observed"
)

// Numbers are what a run has cost, in the columns of its table.
type Numbers struct {
	Made   int            `json:"requests"`
	Failed map[string]int `json:"failed"` // by cause
	// Seconds from the first blow; missing where it never came to that.
	Noticed *float64 `json:"noticed,omitempty"`    // a node shows another table, or another leads
	Leader  *float64 `json:"new_leader,omitempty"` // where that was hit
	Out     *float64 `json:"out,omitempty"`        // fewer containers are in rotation
	Again   *float64 `json:"again,omitempty"`      // the wanted number is healthy, and stays so
	Polled  *float64 `json:"polled,omitempty"`     // a new leader has asked every container
	// Equal counts from the first mend: that node has what the others had then.
	Equal *float64 `json:"equal,omitempty"`
}

// Measure reads the numbers out of a record.
func Measure(r *Record) Numbers {
	n := Numbers{Made: len(r.Requests), Failed: map[string]int{}}
	for _, q := range r.Requests {
		if q.Failed() {
			n.Failed[cause(r, q)]++
		}
	}
	if len(r.Strikes) == 0 {
		return n
	}
	first := r.Strikes[0]
	after := func(at int64) *float64 {
		s := float64(at-first.From) / 1e6
		return &s
	}
	var before glimpse
	led := ""
	for _, g := range r.glimpses() {
		if g.At < first.From {
			before = g
			if g.Leads {
				led = g.node
			}
			continue
		}
		if n.Noticed == nil && (table(g) != table(before) || g.Leads && g.node != led) {
			n.Noticed = after(g.At)
		}
		if n.Leader == nil && g.Leads && g.node != led && led == first.Node {
			n.Leader = after(g.At)
		}
		if n.Polled == nil && g.Polled > first.From {
			n.Polled = after(g.Polled)
		}
		if !g.Leads { // one that reads its log again has the index of now before it has the rows
			continue
		}
		if g.healthy() < min(r.Wanted, before.healthy()) {
			if n.Out == nil {
				n.Out = after(g.At)
			}
			n.Again = nil
		} else if n.Out != nil && n.Again == nil {
			n.Again = after(g.At)
		}
	}
	if won := r.electionsSince(first.From); len(won) > 0 && led == first.Node {
		n.Leader = after(won[0].At) // a journal is more exact than a look
	}
	n.Equal = caughtUp(r, first)
	return n
}

func caughtUp(r *Record, b Blow) *float64 {
	index := uint64(0)
	for _, g := range r.glimpses() {
		if g.At <= b.Mended {
			index = g.Applied
		}
	}
	for _, n := range r.Nodes {
		for _, l := range n.Looks {
			if n.ID == b.Node && index > 0 && l.At >= b.Mended && l.Applied >= index {
				return new(float64(l.At-b.Mended) / 1e6)
			}
		}
	}
	return nil
}

// table is what a node shows of the service, to be compared.
func table(g glimpse) string {
	var b strings.Builder
	for _, row := range g.Rows {
		if row.Service == service {
			fmt.Fprintln(&b, row)
		}
	}
	return b.String()
}

// The causes of failed requests.
const (
	toTheLost = "to a machine that was lost"
	inFlight  = "in flight on what died"
	tooMany   = "refused or too late under too much load"
)

// cause says why a request failed: what died under it, or else what the client was told.
func cause(r *Record, q observed.Request) string {
	if q.Fault == observed.Gone {
		return toTheLost
	}
	for _, b := range r.Strikes {
		if b.Lost && b.IP == q.To && q.End() >= b.From && (b.Back == 0 || q.At <= b.Back) {
			return toTheLost
		}
		if b.Ends && q.At <= b.Struck && q.End() >= b.From {
			return inFlight
		}
		if b.Hangs && q.End() >= b.From && q.Took >= observed.Patience.Microseconds() && q.At <= r.outAfter(b.From) {
			return inFlight
		}
		if b.Overloads && q.At <= b.Struck && q.End() >= b.From && (q.Code == http.StatusServiceUnavailable || q.Took >= observed.Patience.Microseconds()) {
			return tooMany
		}
	}
	return q.Fault
}

// outAfter is when a container was first seen out of rotation after a moment; 0 is never.
func (r *Record) outAfter(at int64) int64 {
	for _, g := range r.glimpses() {
		if g.At > at && g.healthy() < r.Wanted {
			return g.At
		}
	}
	return 0
}
