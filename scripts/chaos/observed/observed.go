// Package observed has what the programs inside a lab tell the runner of chaos: a line of JSON each,
// with times in microseconds since 1970. All machines of a lab share a clock.
package observed

import (
	"fmt"
	"time"
)

// ClientsPerMachine ask each machine, one request after the other.
const ClientsPerMachine = 4

// RequestTimeout is how long a client waits for one answer.
const RequestTimeout = 15 * time.Second

// Request is one that a client made.
type Request struct {
	At        int64  `json:"at"`
	Took      int64  `json:"took"`
	To        string `json:"to"`                  // address of the machine
	Code      int    `json:"code,omitempty"`      // 0 where there was no answer
	Container string `json:"container,omitempty"` // that answered
	Turn      string `json:"turn,omitempty"`      // with its source
	Fault     string `json:"fault,omitempty"`     // why it failed
}

// FaultMachineLost is the fault of a request whose client stopped waiting: its machine had been lost.
const FaultMachineLost = "in flight to a machine that was lost"

// End is when a request ended.
func (r Request) End() int64 { return r.At + r.Took }

// Failed says whether it was not answered as it should be.
func (r Request) Failed() bool { return r.Fault != "" }

// Row is a container as a node shows it.
type Row struct {
	Service    string `json:"service"`
	Number     int    `json:"number"`
	Node       string `json:"node"`
	Port       int    `json:"port"`
	Status     bool   `json:"status"`
	Generation uint64 `json:"generation"`
	Phase      string `json:"phase"`
}

// Sample is what a node said of itself at one moment; only At and Fault where it did not answer.
type Sample struct {
	At          int64   `json:"at"`
	Fault       string  `json:"fault,omitempty"`
	Rows        []Row   `json:"rows,omitempty"`
	IsLeader    bool    `json:"leads,omitempty"`
	Polled      int64   `json:"polled,omitempty"` // when it was told last that a new leader has asked every container
	Applied     uint64  `json:"applied,omitempty"`
	Goroutines  int     `json:"goroutines,omitempty"`
	Descriptors int     `json:"descriptors,omitempty"`
	Memory      float64 `json:"memory,omitempty"` // bytes
	Disk        int     `json:"disk,omitempty"`   // MiB of the data folder, without volumes; before a case and after it only
	Dead        int     `json:"dead,omitempty"`   // containers that have ended and are still there; then too
}

// Write is one change by orchctl. It is told when it begins, and again with its end.
type Write struct {
	At       int64  `json:"at"`
	Ended    int64  `json:"ended,omitempty"` // 0: nobody knows what became of it
	Why      string `json:"why"`             // no two are the same
	Revision uint64 `json:"revision,omitempty"`
	Refused  bool   `json:"refused,omitempty"` // for sure: nothing was changed
	Fault    string `json:"fault,omitempty"`
}

// LedgerSpec is the spec of a service whose revisions several operators write at once. Only a header
// differs, so that no container is replaced for it.
func LedgerSpec(line string) string {
	return fmt.Sprintf(`name: ledger
image: acts:latest
user: "10001:10001"
port_base: 8300
private: true
env: {ACTS_DATA: /tmp}
scale: {min: 1, max: 1}
rollout: {steady: 1s, healthy_within: 2m}
headers: {X-Line: %q}
`, line)
}
