// Package observed defines the JSON lines that chaostool reports to the chaos runner. Times are
// Unix microseconds. All machines of a lab share one clock.
package observed

import (
	"fmt"
	"time"
)

// ClientsPerMachine is the number of clients that send sequential requests to each machine.
const ClientsPerMachine = 4

// RequestTimeout is how long a client waits for a response.
const RequestTimeout = 15 * time.Second

// Request is the outcome of one client request.
type Request struct {
	At        int64  `json:"at"`
	Took      int64  `json:"took"`
	To        string `json:"to"`                  // address of the machine
	Code      int    `json:"code,omitempty"`      // 0 if there was no response
	Container string `json:"container,omitempty"` // the container that responded
	Turn      string `json:"turn,omitempty"`      // the turn and its source
	Fault     string `json:"fault,omitempty"`     // why it failed
}

// FaultMachineLost is the Fault of a request that was canceled because its machine was lost.
const FaultMachineLost = "in flight to a machine that was lost"

// End returns the time at which the request ended.
func (r Request) End() int64 { return r.At + r.Took }

// Failed reports whether the request failed.
func (r Request) Failed() bool { return r.Fault != "" }

// Row is a container as a node reports it.
type Row struct {
	Service    string `json:"service"`
	Number     int    `json:"number"`
	Node       string `json:"node"`
	Port       int    `json:"port"`
	Status     bool   `json:"status"`
	Generation uint64 `json:"generation"`
	Phase      string `json:"phase"`
	// StopSkipped is set if an update went on although this container could not be stopped.
	StopSkipped bool `json:"stop_skipped,omitempty"`
}

// Sample is a node's state at one moment. If the node did not respond, only At and Fault are set.
type Sample struct {
	At          int64   `json:"at"`
	Fault       string  `json:"fault,omitempty"`
	Rows        []Row   `json:"rows,omitempty"`
	IsLeader    bool    `json:"leads,omitempty"`
	Polled      int64   `json:"polled,omitempty"` // when the node last saw a new leader finish checking every container
	Applied     uint64  `json:"applied,omitempty"`
	Goroutines  int     `json:"goroutines,omitempty"`
	Descriptors int     `json:"descriptors,omitempty"`
	Memory      float64 `json:"memory,omitempty"` // bytes
	Disk        int     `json:"disk,omitempty"`   // size of the data directory in MiB, without volumes; only before and after a case
	Dead        int     `json:"dead,omitempty"`   // exited containers that have not been removed; only before and after a case
}

// Write is one update by orchctl. It is reported twice, at its start and at its end.
type Write struct {
	At       int64  `json:"at"`
	Ended    int64  `json:"ended,omitempty"` // 0 if the outcome is unknown
	Why      string `json:"why"`             // unique
	Revision uint64 `json:"revision,omitempty"`
	Refused  bool   `json:"refused,omitempty"` // the write definitely had no effect
	Fault    string `json:"fault,omitempty"`
}

// LedgerSpec returns the spec of a service that several operators update concurrently. Revisions
// differ only in a header, so that no container is replaced.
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

// WebhookPort is where the lab's client receives notifications.
const WebhookPort = "9099"

// Status is what a node or the dashboard reports at one moment. If it did not respond, only At and Fault are set.
type Status struct {
	At       int64        `json:"at"`
	Fault    string       `json:"fault,omitempty"`
	Impaired []Impairment `json:"impaired,omitempty"`
	Texts    []string     `json:"texts,omitempty"` // the notes, and the alerts about requests
}

// Impairment is a problem in a status.
type Impairment struct {
	What    string `json:"what"`
	Node    string `json:"node,omitempty"`
	Reason  string `json:"reason"`
	Meaning string `json:"meaning"`
}

// Notification is a message that the webhook has received.
type Notification struct {
	At   int64  `json:"at"`
	Type string `json:"type"`
	Key  string `json:"key"`
	Text string `json:"text"` // the summary and the advice
}
