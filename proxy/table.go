package proxy

import (
	"context"
	"net/netip"
	"time"
)

// Row is one container that requests may go to.
type Row struct {
	Number     int
	Generation uint64
	Node       string
	Addr       string // host:port to dial
	// Direct is true where Addr is the container's own: a connection proves that
	// it got it. A published port is accepted by Docker's proxy before it dials.
	Direct bool
	// HTTP2 rows speak it without TLS, and nothing else.
	HTTP2 bool `json:",omitempty"`
	// HealthPath, and HealthHost with it, are the row's own where they are not its
	// service's: in the middle of a roll-out that changes them there are both.
	HealthPath, HealthHost string
	// Unasked rows have no health API of HTTP, though their service has one.
	Unasked bool `json:",omitempty"`
	// Draining rows finish what they have and get nothing new.
	Draining bool
	// Fallback rows get a request only when no other row can take it.
	Fallback bool `json:",omitempty"`
}

// Service is where requests below its routes go.
type Service struct {
	Name string
	// Routes are path prefixes, after a host in lower case where it is not for all of them:
	// /cart, shop.example/cart, *.shop.example/. See match.
	Routes        []string
	Mode          string        // leased or exact
	Rows          []Row         // in rotation order, and draining ones
	HealthPath    string        // empty where it is not asked by HTTP
	HealthHost    string        // the Host header that it is asked with; empty: its address
	HealthTimeout time.Duration // of one question; 0: defaultHealthTimeout
	StripPrefix   bool          // rows do not see the route
	TCP           bool          `json:",omitzero"` // it speaks no HTTP: connections are passed on as they are
	// Inside is an address of this machine that is the service's alone, on whatever port.
	Inside         netip.Addr `json:",omitzero"`
	Headers        []Header   `json:",omitempty"`
	Redirects      []Redirect `json:",omitempty"`
	Page           string     `json:",omitempty"` // HTML for people, while no row answers
	ExposeInternal bool
	DebugHeaders   bool
	CountAll       bool     `json:",omitzero"` // every request counts for scaling, not only those below /api/
	Uncounted      []string // path prefixes that do not count for scaling
	MaxBody        int64    // bytes
	Timeout        time.Duration
}

// Table is what a proxy serves from. It is not changed once given.
type Table struct {
	Index    uint64
	Services []Service
	Away     bool // this node is to get no new clients
	// Names are for TLS, nil where there are none. Another pointer means that they have changed.
	Names *Names `json:"-"` // there are keys in it
}

// TakeRequest asks for turns and reports what was served; the same Seq again counts
// once and gives the same run.
type TakeRequest struct {
	Service string
	Count   int           // turns wanted; 0 only reports
	Served  uint64        // counted requests since the last report
	Busy    uint64        // ms that requests were in flight since then, as AddLoad says
	Worked  uint64        // ms of processor time
	Ago     time.Duration // how long these three have waited for a leader
	Seq     uint64
}

// Turns is the replicated turn.
type Turns interface {
	Take(ctx context.Context, r TakeRequest) (from uint64, err error)
}

// Suspects hears of rows that failed a request. It must not block.
type Suspects interface {
	Suspect(service string, number int, generation uint64, reason string)
}
