package chaos

import (
	"cmp"
	"slices"
	"time"

	"orch/fsm"
	"orch/scripts/test/chaos/observed"
)

// Record holds the injected faults and all observations of a run. Times are Unix microseconds on
// the clock that all machines of a lab share.
type Record struct {
	Case          string             `json:"case"`
	Seed          uint64             `json:"seed"`
	Began         int64              `json:"began"`
	Ended         int64              `json:"ended"`
	Nodes         []Node             `json:"nodes"`
	Injections    []Injection        `json:"strikes"`
	Wanted        int                `json:"wanted"`  // desired number of containers at the end
	Counted       []fsm.Bucket       `json:"counted"` // requests counted by the cluster
	RecoveryLimit int64              `json:"within"`  // µs
	Recovered     int64              `json:"healed"`  // when all nodes reported a healthy cluster, or 0
	RecoveryError string             `json:"unhealed,omitempty"`
	Requests      []observed.Request `json:"-"`      // summarized by the timeline and the measurements
	Ledger        LedgerVersion      `json:"ledger"` // before the first write
	Writes        []observed.Write   `json:"writes"`

	Elections   []Election   `json:"elections"`
	FinalStates []FinalState `json:"-"`

	ComparisonError string `json:"comparison_error,omitempty"` // of the nodes' own comparison of their states

	Notifications []observed.Notification `json:"notifications,omitempty"` // see webhookTarget

	shopRequests []observed.Request           // see redisShop
	statuses     map[string][]observed.Status // by node, and of dashboardSource
}

// Node holds the samples of one node.
type Node struct {
	ID      string            `json:"id"`
	IP      string            `json:"ip"`
	Samples []observed.Sample `json:"-"`
	Before  observed.Sample   `json:"rest"`  // before the first fault
	After   observed.Sample   `json:"again"` // after recovery
}

// Injection records one injected fault.
type Injection struct {
	Fault           string `json:"fault"`
	Node            string `json:"node"`
	IP              string `json:"ip"`
	MachineLost     bool   `json:"lost"`
	KillsContainers bool   `json:"ends"`
	Hangs           bool   `json:"hangs,omitempty"`
	AddsLoad        bool   `json:"presses,omitempty"`
	Overloads       bool   `json:"overloads,omitempty"`
	DropsRequests   bool   `json:"drops_requests,omitempty"`
	Impairs         string `json:"impairs,omitempty"`
	Output          string `json:"output,omitempty"` // of a recorded command
	// The inject command ran from From to Injected, and the revert command from Reverting to
	// Reverted (0 if there was none). Clients resumed at ClientsBack.
	From        int64 `json:"from"`
	Injected    int64 `json:"struck"`
	Reverting   int64 `json:"mending,omitempty"`
	Reverted    int64 `json:"mended,omitempty"`
	ClientsBack int64 `json:"back,omitempty"`
	Done        int64 `json:"done,omitempty"` // timed faults only: Injected without the time to leave the machine
}

// Election is an election that a node logged as won.
type Election struct {
	Term uint64 `json:"term"`
	Node string `json:"node"`
	At   int64  `json:"at"`
}

// FinalState is a node's state at the end of a run.
type FinalState struct {
	Node       string
	State      *fsm.State
	Bytes      []byte // State in the snapshot encoding
	Containers []Container
}

// Container is a running container as the engine reports it.
type Container struct {
	Name    string
	Service string
	Number  int
	Port    int
}

// electionsSince returns the elections won at or after a time, oldest first.
func (r *Record) electionsSince(at int64) []Election {
	all := slices.DeleteFunc(slices.Clone(r.Elections), func(e Election) bool { return e.At < at })
	slices.SortFunc(all, func(a, b Election) int { return cmp.Compare(a.At, b.At) })
	return all
}

func nowMicros() int64 { return time.Now().UnixMicro() }

// nodeSample is a sample and the node that it came from.
type nodeSample struct {
	observed.Sample
	node string
}

// freshSamples returns the samples of all nodes in time order, without those that lag behind an
// earlier sample.
func (r *Record) freshSamples() []nodeSample {
	var all []nodeSample
	for _, n := range r.Nodes {
		for _, sample := range n.Samples {
			if sample.Fault == "" {
				all = append(all, nodeSample{sample, n.ID})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b nodeSample) int { return cmp.Compare(a.At, b.At) })
	newest := uint64(0)
	return slices.DeleteFunc(all, func(sample nodeSample) bool {
		stale := sample.Applied < newest
		newest = max(newest, sample.Applied)
		return stale
	})
}

// healthyCount returns the number of healthy containers of the service.
func (s nodeSample) healthyCount() (n int) {
	for _, row := range s.Rows {
		if row.Service == serviceName && row.Status {
			n++
		}
	}
	return n
}
