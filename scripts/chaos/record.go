package chaos

import (
	"cmp"
	"slices"
	"time"

	"orch/fsm"
	"orch/scripts/chaos/observed"
)

// Record is what was done to the machines, and what was seen of it. Times are microseconds since
// 1970, on the one clock that all machines of a lab have.
type Record struct {
	Case          string             `json:"case"`
	Seed          uint64             `json:"seed"`
	Began         int64              `json:"began"`
	Ended         int64              `json:"ended"`
	Nodes         []Node             `json:"nodes"`
	Injections    []Injection        `json:"strikes"`
	Wanted        int                `json:"wanted"`  // containers, at the end
	Counted       []fsm.Bucket       `json:"counted"` // requests, by the cluster
	RecoveryLimit int64              `json:"within"`  // µs that healing may take
	Recovered     int64              `json:"healed"`  // when all nodes said that all is as it should be; 0 is never
	RecoveryError string             `json:"unhealed,omitempty"`
	Requests      []observed.Request `json:"-"`      // the timeline and the numbers have what matters of them
	Ledger        LedgerVersion      `json:"ledger"` // before the first write
	Writes        []observed.Write   `json:"writes"`

	Elections   []Election   `json:"elections"`
	FinalStates []FinalState `json:"-"`
}

// Node is one of the three, from the first look to the last.
type Node struct {
	ID      string            `json:"id"`
	IP      string            `json:"ip"`
	Samples []observed.Sample `json:"-"`
	Before  observed.Sample   `json:"rest"`  // before anything was done
	After   observed.Sample   `json:"again"` // after all of it
}

// Injection is a fault that was made.
type Injection struct {
	Fault           string `json:"fault"`
	Node            string `json:"node"`
	IP              string `json:"ip"`
	MachineLost     bool   `json:"lost"`
	KillsContainers bool   `json:"ends"`
	Hangs           bool   `json:"hangs,omitempty"`
	AddsLoad        bool   `json:"presses,omitempty"`
	Overloads       bool   `json:"overloads,omitempty"`
	// The command that made it ran from From to Struck; that which mended it from Mending to Mended,
	// 0 where none was needed; clients came back at Back.
	From        int64 `json:"from"`
	Injected    int64 `json:"struck"`
	Reverting   int64 `json:"mending,omitempty"`
	Reverted    int64 `json:"mended,omitempty"`
	ClientsBack int64 `json:"back,omitempty"`
	Done        int64 `json:"done,omitempty"` // of a timed one: Struck, without the way out of the machine
}

// Election is one that a node says it has won.
type Election struct {
	Term uint64 `json:"term"`
	Node string `json:"node"`
	At   int64  `json:"at"`
}

// FinalState is what a node holds at the end.
type FinalState struct {
	Node       string
	State      *fsm.State
	Bytes      []byte // of the state, as snapshots have it
	Containers []Container
}

// Container is one that runs, as an engine shows it.
type Container struct {
	Name    string
	Service string
	Number  int
	Port    int
}

// electionsSince are those that were won after a moment, the first one first.
func (r *Record) electionsSince(at int64) []Election {
	all := slices.DeleteFunc(slices.Clone(r.Elections), func(e Election) bool { return e.At < at })
	slices.SortFunc(all, func(a, b Election) int { return cmp.Compare(a.At, b.At) })
	return all
}

func nowMicros() int64 { return time.Now().UnixMicro() }

// nodeSample is a look that knows more than all before it, and who made it.
type nodeSample struct {
	observed.Sample
	node string
}

// freshSamples are the looks of all nodes in the order of time, without those of nodes that lag behind.
func (r *Record) freshSamples() []nodeSample {
	var every []nodeSample
	for _, n := range r.Nodes {
		for _, l := range n.Samples {
			if l.Fault == "" {
				every = append(every, nodeSample{l, n.ID})
			}
		}
	}
	slices.SortStableFunc(every, func(a, b nodeSample) int { return cmp.Compare(a.At, b.At) })
	newest := uint64(0)
	return slices.DeleteFunc(every, func(g nodeSample) bool {
		late := g.Applied < newest
		newest = max(newest, g.Applied)
		return late
	})
}

// healthyCount counts the containers of the service that answer.
func (g nodeSample) healthyCount() (n int) {
	for _, row := range g.Rows {
		if row.Service == serviceName && row.Status {
			n++
		}
	}
	return n
}
