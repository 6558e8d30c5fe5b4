package control

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Proposer commits commands on the leader. Refusals are the sentinel errors of fsm. Any other error
// is temporary or leaves the outcome unknown, and the next pass proposes the command again.
type Proposer interface {
	Propose(ctx context.Context, c fsm.Command) (any, error)
	Barrier(ctx context.Context) error
}

// Views provides the replicated state.
type Views interface {
	View() *fsm.State
	Subscribe() (<-chan struct{}, func())
}

// Member is a node as reported by gossip.
type Member struct {
	ID     string
	Status string // alive, suspect, dead or left
	Since  time.Time
}

// Members provides gossip membership, which is only a hint about which nodes are alive.
type Members interface {
	Members() []Member
	// Changed returns a channel that receives a value when membership changes. It may be nil.
	Changed() <-chan struct{}
}

// Load is the number of requests that a node has in flight to a row.
type Load struct {
	Service    string
	Number     int
	Generation uint64
	InFlight   int
}

// Report is the status that a node reports about itself. Serving must be read before Loads.
type Report struct {
	Applied  uint64 // last applied index
	Serving  uint64 // index of the state that its proxy routes by
	Fenced   bool   // its disk rejects writes, so it acknowledges nothing
	NoLeader bool   // it has no leader contact, which a new leader may not have noticed yet
	Trust    uint64 // Trust.Index of the keys in use
	Loads    []Load
	// SinceSuccess is how long ago each row last served one of its requests, by service and number. It need
	// not go back further than health.SuccessWindow.
	SinceSuccess map[string]map[int]time.Duration
	// Origins has the services that have responded to one of its requests. A value is the scheme and Host of a
	// request that succeeded, such as "https://shop.example", or empty.
	Origins map[string]string
}

// Peers queries other nodes.
type Peers interface {
	// Report fetches a node's status. It also serves to confirm that a node is dead when gossip
	// says so.
	Report(ctx context.Context, node string) (Report, error)
	// ProbeFrom asks a node to run the health check of a row. It returns nil if the row is healthy
	// and a *probe.Unhealthy if it is not. Any other error means that the result is unknown.
	ProbeFrom(ctx context.Context, node string, row fsm.Container) error
}

// Voter is a member of the Raft configuration, whether or not it votes.
type Voter struct {
	ID, Addr string
	Voter    bool
}

// Voters reads and changes the Raft configuration.
type Voters interface {
	Voters() ([]Voter, error)
	// Silent returns the members that the leader's heartbeats do not reach, and since when.
	Silent() map[string]time.Time
	AddNonvoter(ctx context.Context, id, addr string) error
	AddVoter(ctx context.Context, id, addr string) error
	Remove(ctx context.Context, id string) error
	// Transfer transfers leadership to a voter, or to the best candidate if to is empty.
	Transfer(ctx context.Context, to string) error
}

// Issuer obtains certificates.
type Issuer interface {
	// Issue orders a certificate for name from an ACME server. It calls present with the HTTP-01
	// challenge response, and present returns once port 80 serves it. On failure, wait is the retry
	// delay that the server asked for, or 0.
	Issue(ctx context.Context, server fsm.ACME, name string, present Present) (p fsm.KeyPair, wait time.Duration, err error)
}

// Present makes every node serve the response to an ACME challenge.
type Present func(ctx context.Context, token, keyAuth string) error

// Config configures a Control. Zero fields get the defaults in limits.go.
type Config struct {
	Node     string
	Interval time.Duration // between health checks of a container
	// DialAddr returns the address at which this node reaches a row.
	DialAddr func(v *fsm.State, row fsm.Container) string
	// Reconciled reports whether this node has compared its rows with its containers since it started.
	// Until then, the address of such a row may be another container's. If it is nil, the node has.
	Reconciled func() bool
	// Dial connects to a row. If it is nil, a net.Dialer is used.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Exec runs a command in a container on this node until it exits or ctx is done. An error means
	// that the command could not be run.
	Exec func(ctx context.Context, row fsm.Container, command []string) (ExecResult, error)
	// ListensOnLoopback reports whether a container on this node is known to listen on a port only at its
	// own loopback address. It may be nil.
	ListensOnLoopback func(ctx context.Context, row fsm.Container, port int) bool
	// ListensOnNetwork reports whether it is known to listen there at another address. It may be nil.
	ListensOnNetwork func(ctx context.Context, row fsm.Container, port int) bool
	// ListensOnPort is nil if the engine shows no sockets.
	ListensOnPort PortObserver
	// Unseal decrypts the secrets of a spec, to hide them in a container's response to a probe.
	Unseal func(appspec.Spec) (appspec.Spec, error)
	// ObserveReboot queries all nodes. If it is nil, a rolling reboot does not advance.
	ObserveReboot func(context.Context, *fsm.State) RebootObservation
	// HasImage makes a node look for an image in its engine, and correct its report. If it is nil, reports are trusted.
	HasImage func(ctx context.Context, node, key string) (bool, error)
	// CheckFrom makes a row's node call RunCheck, and returns its result.
	CheckFrom func(ctx context.Context, row fsm.Container, check Check) error
	Now       func() int64   // cluster time in ms
	Jitter    func() float64 // returns a value from 0 to 1
	// GossipKey generates a new sealed gossip key.
	GossipKey func() (fsm.GossipKey, error)
	Issuer    Issuer        // if nil, no certificates are ordered
	Stable    time.Duration // how long a member must be healthy before it becomes a voter
	PeerDelay time.Duration // added to the timeout for the report of another node
	Logger    *slog.Logger
	Registry  prometheus.Registerer // may be nil
}

// Control runs the control loops of one node. It acts only while that node is the leader.
type Control struct {
	cfg      Config
	views    Views
	proposer Proposer
	members  Members
	peers    Peers
	voters   Voters
	prober   *probe.Prober
	metrics  *metrics
	leading  atomic.Bool
	suspects chan rowKey
}

// New returns a Control. Call Run to start it.
func New(cfg Config, views Views, prop Proposer, members Members, peers Peers, voters Voters) *Control {
	if cfg.Interval <= 0 {
		cfg.Interval = defaultInterval
	}
	if cfg.Stable <= 0 {
		cfg.Stable = defaultStableTime
	}
	if cfg.Unseal == nil {
		cfg.Unseal = func(s appspec.Spec) (appspec.Spec, error) { return s, nil }
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	return &Control{
		cfg: cfg, views: views, proposer: prop, members: members, peers: peers, voters: voters,
		prober: probe.New(cfg.Dial), metrics: newMetrics(cfg.Registry), suspects: make(chan rowKey, maxSuspects),
	}
}

// Suspect requests an immediate health check of a row. It never blocks: if the queue is full, the
// row is checked in the next round. It does nothing unless this node is the leader.
func (c *Control) Suspect(service string, number int, generation uint64) {
	if !c.leading.Load() {
		return
	}
	select {
	case c.suspects <- rowKey{service, number, generation}:
	default:
	}
}

// probeTimeout returns the health check timeout of a spec. If the user has set it longer than the
// interval, the next probe waits for the previous one to finish.
func (c *Control) probeTimeout(s appspec.Spec) time.Duration { return time.Duration(s.Health.Timeout) }
