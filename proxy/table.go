package proxy

import (
	"net/netip"
	"time"
)

// Row is a container that requests can be sent to.
type Row struct {
	Number     int
	Generation uint64
	Node       string
	Addr       string // host:port to dial
	// Direct is true if Addr is the container's own address, so that a successful connect proves
	// that the container accepted it. With a published port, Docker's proxy accepts before it
	// dials.
	Direct bool
	// HTTP2 is true if the row only supports HTTP/2 without TLS (h2c).
	HTTP2 bool `json:",omitempty"`
	// HealthPath and HealthHost override those of the service. Rows can differ during a rolling
	// update that changes them.
	HealthPath, HealthHost string
	// Unasked is true if the row has no HTTP health check although its service has one.
	Unasked bool `json:",omitempty"`
	// Draining rows finish their in-flight requests and get no new ones.
	Draining bool
	// Fallback rows get a request only when no other row can take it.
	Fallback bool `json:",omitempty"`
	// Build identifies the version of the service that the row runs; see Service.CountBuilds.
	Build uint64 `json:",omitzero"`
}

// Service describes a service's routes, rows and proxy options.
type Service struct {
	Name string
	// Routes are path prefixes, optionally preceded by a lower-case host: /cart, shop.example/cart
	// or *.shop.example/. See routingTable.match for their precedence.
	Routes        []string
	Mode          string        // leased or exact
	Rows          []Row         // in rotation order, including draining rows
	HealthPath    string        // empty if there is no HTTP health check
	HealthHost    string        // Host header for health checks; empty means the row's address
	HealthTimeout time.Duration // timeout of one health check; 0 means defaultHealthTimeout
	StripPrefix   bool          // remove the route's prefix before forwarding
	TCP           bool          `json:",omitzero"` // proxy connections as plain TCP
	// Inside is the service discovery address of the service on this host. All ports of that
	// address belong to the service.
	Inside         netip.Addr `json:",omitzero"`
	Headers        []Header   `json:",omitempty"`
	Redirects      []Redirect `json:",omitempty"`
	Page           string     `json:",omitempty"` // HTML error page for browsers when no row responds
	ExposeInternal bool
	DebugHeaders   bool
	CountAll       bool     `json:",omitzero"` // count all requests for autoscaling, not only those under /api/
	Uncounted      []string // path prefixes that do not count for autoscaling
	MaxBody        int64    // bytes
	Timeout        time.Duration

	// Port is the declared port, to which Rows lead. If it is 0, all ports of Inside lead there.
	Port int `json:",omitzero"`
	// Targets serve the other ports.
	Targets []Target `json:",omitempty"`

	// Readiness is true if the service has a readiness check. Connections to a container that is no
	// longer one of Rows or a ready Target are then closed after Drain, or at once if its node is
	// one of LostNodes.
	Readiness bool          `json:",omitzero"`
	Drain     time.Duration `json:",omitzero"`
	// LostNodes are dead or have left. With or without Readiness, a relayed connection is closed if its
	// container is on one of them and not in rotation, or if it is none of Rows, Targets and Replicas.
	LostNodes []string `json:",omitempty"`
	// Replicas are the containers with addresses of their own, numbered from 1 without gaps.
	Replicas []Replica `json:",omitempty"`

	// Expected is true while no row is in rotation, but a container is on its way as planned. Requests
	// and new connections then wait for up to Config.PlannedHold.
	Expected bool `json:",omitzero"`
	// Unchecked is true if rows enter the rotation as soon as they run. For PlannedHold after the service
	// was Expected, a refused connection then waits too.
	Unchecked bool `json:",omitzero"`

	// FailsTogether is true while no row passes its health check, so that a 5xx says nothing about its row.
	FailsTogether bool `json:",omitzero"`

	Preview Preview `json:",omitzero"`

	// CountBuilds turns on the counts that Proxy.BuildResponses returns.
	CountBuilds bool `json:",omitzero"`
	// WatchFirstResponse, with CountBuilds, also notes whether each build has kept a request waiting, and has responded.
	WatchFirstResponse bool `json:",omitzero"`

	// SlowAfter, if set, is the time to the response header beyond which RowResponses.Slow counts a request.
	SlowAfter time.Duration `json:",omitzero"`
	// FirstStart is true during the first rollout. A request that has to wait for a row then raises no alert.
	FirstStart bool `json:",omitzero"`

	// NoKeepAlive gives each request a new connection to its row.
	NoKeepAlive bool `json:",omitzero"`

	// MaxInFlight, if set, is how many requests this node sends to one row at a time. A request counts until
	// its response header arrives, and one for a static file never. The others wait for up to Timeout.
	MaxInFlight int `json:",omitzero"`

	// Compress compresses text responses for clients that accept zstd or gzip.
	Compress bool `json:",omitzero"`
	// StickyKeys turns on sticky sessions. The first key signs cookies, and all are accepted. The
	// keys must be the same on every node.
	StickyKeys [][]byte `json:",omitempty"`

	// The remaining fields restrict clients. They do not apply to the service discovery address.

	// DenyAddresses lists clients that are refused, also on published ports. DenyAgents lists parts of User-Agent,
	// in any case. Both come before the other rules.
	DenyAddresses []netip.Prefix `json:",omitempty"`
	DenyAgents    []string       `json:",omitempty"`
	// Allow lists the only clients that are served, also on published ports. Empty allows all.
	Allow []netip.Prefix `json:",omitempty"`
	// BasicAuth maps user names to bcrypt hashes. No password matches an invalid hash.
	BasicAuth map[string]string `json:",omitempty"`
	RateLimit RateLimit         `json:",omitzero"`
	// LoginKey signs a cookie that stands in for the password of BasicAuth on one host. It must be the
	// same on every node, and change with the passwords.
	LoginKey []byte `json:",omitempty"`
}

// RateLimit allows each client a burst of Requests, and that many in each Per on average. The zero
// value is no limit.
type RateLimit struct {
	Requests int
	Per      time.Duration
}

// Table is the routing configuration of a proxy. It must not be modified after it is passed to the
// proxy.
type Table struct {
	Index    uint64
	Services []Service
	Away     bool // this node should get no new clients
	// BatchTurns is true if the cluster accepts turns.TakeRequest.Batched. Leases are then long.
	BatchTurns bool `json:",omitempty"`
	// Names holds the TLS material, or nil if there is none. Changes are detected by comparing
	// pointers.
	Names *TLSMaterial `json:"-"` // contains private keys
}

// Suspects is notified of rows that failed a request. It must not block.
type Suspects interface {
	Suspect(service string, number int, generation uint64, reason string)
}
