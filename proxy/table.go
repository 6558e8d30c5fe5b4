package proxy

import (
	"net/netip"
	"time"
)

// Row is a container that requests can be sent to.
type Row struct {
	Number     int    `json:"Number"`
	Generation uint64 `json:"Generation"`
	Node       string `json:"Node"`
	Addr       string `json:"Addr"` // host:port to dial
	// Direct is true if Addr is the container's own address, so that a successful connect proves
	// that the container accepted it. With a published port, Docker's proxy accepts before it
	// dials.
	Direct bool `json:"Direct"`
	// HTTP2 is true if the row only supports HTTP/2 without TLS (h2c).
	HTTP2 bool `json:"HTTP2,omitempty"`
	// HealthPath and HealthHost override those of the service. Rows can differ during a rolling
	// update that changes them.
	HealthPath string `json:"HealthPath"`
	HealthHost string `json:"HealthHost"`
	// NoHTTPCheck is true if the row has no HTTP health check although its service has one.
	NoHTTPCheck bool `json:"Unasked,omitempty"`
	// Draining rows finish their in-flight requests and get no new ones.
	Draining bool `json:"Draining"`
	// Fallback rows get a request only when no other row can take it.
	Fallback bool `json:"Fallback,omitempty"`
	// Build identifies the version of the service that the row runs; see Service.CountBuilds.
	Build uint64 `json:"Build,omitzero"`
}

// Service describes a service's routes, rows and proxy options.
type Service struct {
	Name string `json:"Name"`
	// Routes are path prefixes, optionally preceded by a lower-case host: /cart, shop.example/cart
	// or *.shop.example/. See routingTable.match for their precedence.
	Routes        []string      `json:"Routes"`
	Mode          string        `json:"Mode"`          // leased or exact
	Rows          []Row         `json:"Rows"`          // in rotation order, including draining rows
	HealthPath    string        `json:"HealthPath"`    // empty if there is no HTTP health check
	HealthHost    string        `json:"HealthHost"`    // Host header for health checks; empty means the row's address
	HealthTimeout time.Duration `json:"HealthTimeout"` // timeout of one health check; 0 means defaultHealthTimeout
	StripPrefix   bool          `json:"StripPrefix"`   // remove the route's prefix before forwarding
	TCP           bool          `json:"TCP,omitzero"`  // proxy connections as plain TCP
	// DiscoveryAddr is the service discovery address of the service on this host. All ports of that
	// address belong to the service.
	DiscoveryAddr  netip.Addr    `json:"Inside,omitzero"`
	Headers        []Header      `json:"Headers,omitempty"`
	Redirects      []Redirect    `json:"Redirects,omitempty"`
	Page           string        `json:"Page,omitempty"` // HTML error page for browsers when no row responds
	ExposeInternal bool          `json:"ExposeInternal"`
	DebugHeaders   bool          `json:"DebugHeaders"`
	CountAll       bool          `json:"CountAll,omitzero"` // autoscaling counts all requests, not only /api/
	Uncounted      []string      `json:"Uncounted"`         // path prefixes that do not count for autoscaling
	MaxBody        int64         `json:"MaxBody"`           // bytes
	Timeout        time.Duration `json:"Timeout"`

	// Port is the declared port, to which Rows lead. If it is 0, all ports of DiscoveryAddr lead there.
	Port int `json:"Port,omitzero"`
	// Targets serve the other ports.
	Targets []Target `json:"Targets,omitempty"`
	// ClientAddress applies to the published ports that are proxied as plain TCP.
	ClientAddress ClientAddressMode `json:"ClientAddress,omitzero"`

	// Readiness is true if the service has a readiness check. Connections to a container that is no
	// longer one of Rows or a ready Target are then closed after Drain, or at once if its node is
	// one of LostNodes.
	Readiness bool          `json:"Readiness,omitzero"`
	Drain     time.Duration `json:"Drain,omitzero"`
	// LostNodes are dead or have left. With or without Readiness, a relayed connection is closed if its
	// container is on one of them and not in rotation, or if it is none of Rows, Targets and Replicas.
	LostNodes []string `json:"LostNodes,omitempty"`
	// Replicas are the containers with addresses of their own, numbered from 1 without gaps.
	Replicas []Replica `json:"Replicas,omitempty"`

	// Expected is true while no row is in rotation, but a container is on its way as planned. Requests
	// and new connections then wait for up to Config.PlannedHold.
	Expected bool `json:"Expected,omitzero"`
	// Unchecked is true if rows enter the rotation as soon as they run. For PlannedHold after the service
	// was Expected, a refused connection then waits too.
	Unchecked bool `json:"Unchecked,omitzero"`

	// Stopped is true if a user has stopped the service, so that a request does not wait for a row.
	Stopped bool `json:"Stopped,omitzero"`

	// FailsTogether is true while no row passes its health check, so that a 5xx says nothing about its row.
	FailsTogether bool `json:"FailsTogether,omitzero"`

	Preview Preview `json:"Preview,omitzero"`

	// CountBuilds turns on the counts that Proxy.BuildResponses returns.
	CountBuilds bool `json:"CountBuilds,omitzero"`
	// WatchFirstResponse, with CountBuilds, also notes whether each build has kept a request waiting, and has responded.
	WatchFirstResponse bool `json:"WatchFirstResponse,omitzero"`
	// RotateRounds varies the row that begins a round of turns. A client that repeats a sequence of requests could
	// otherwise send all that fail to the same build.
	RotateRounds bool `json:"RotateRounds,omitzero"`

	// SlowAfter, if set, is the time to the response header beyond which RowResponses.Slow counts a request.
	SlowAfter time.Duration `json:"SlowAfter,omitzero"`
	// FirstStart is true during the first rollout. A request that has to wait for a row then raises no alert.
	FirstStart bool `json:"FirstStart,omitzero"`

	// NoKeepAlive gives each request a new connection to its row.
	NoKeepAlive bool `json:"NoKeepAlive,omitzero"`
	// KeepAliveIfBusy keeps connections only to a row that gets many requests, and has handled kept ones correctly.
	KeepAliveIfBusy bool `json:"KeepAliveIfBusy,omitzero"`
	// Buffer keeps slow clients from occupying a row: a request body is read before a row is chosen, and a
	// response is spooled once its client blocks. It does not apply to calls by name.
	Buffer bool `json:"Buffer,omitzero"`

	// MaxInFlight, if set, is how many requests this node sends to one row at a time. A request counts until
	// its response header arrives, and one for a static file never. The others wait for up to Timeout.
	MaxInFlight int `json:"MaxInFlight,omitzero"`

	// Compress compresses text responses for clients that accept zstd or gzip.
	Compress bool `json:"Compress,omitzero"`
	// StickyKeys turns on sticky sessions. The first key signs cookies, and all are accepted. The
	// keys must be the same on every node.
	StickyKeys [][]byte `json:"StickyKeys,omitempty"`

	// The remaining fields restrict clients. They do not apply to the service discovery address.

	// DenyAddresses lists clients that are refused, also on published ports. DenyAgents lists parts of User-Agent,
	// in any case. Both come before the other rules.
	DenyAddresses []netip.Prefix `json:"DenyAddresses,omitempty"`
	DenyAgents    []string       `json:"DenyAgents,omitempty"`
	// Allow lists the only clients that are served, also on published ports. Empty allows all.
	Allow []netip.Prefix `json:"Allow,omitempty"`
	// BasicAuth maps user names to bcrypt hashes. No password matches an invalid hash.
	BasicAuth map[string]string `json:"BasicAuth,omitempty"`
	RateLimit RateLimit         `json:"RateLimit,omitzero"`
	// LoginKey signs a cookie that stands in for the password of BasicAuth on one host. It must be the
	// same on every node, and change with the passwords.
	LoginKey []byte `json:"LoginKey,omitempty"`
}

// RateLimit allows each client a burst of Requests, and that many in each Per on average. The zero
// value is no limit.
type RateLimit struct {
	Requests int           `json:"Requests"`
	Per      time.Duration `json:"Per"`
}

// Table is the routing configuration of a proxy. It must not be modified after it is passed to the
// proxy.
type Table struct {
	Index       uint64    `json:"Index"`
	Services    []Service `json:"Services"`
	Unavailable bool      `json:"Away"` // this node should get no new clients
	// BatchTurns is true if the cluster accepts turns.TakeRequest.Batched. Leases are then long.
	BatchTurns bool `json:"BatchTurns,omitempty"`
	// TLS holds the TLS material, or nil if there is none. Changes are detected by comparing
	// pointers.
	TLS *TLSMaterial `json:"-"` // contains private keys
}

// Suspects is notified of rows that failed a request. It must not block.
type Suspects interface {
	Suspect(service string, number int, generation uint64, reason string)
}
