package proxy

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/proxy/http1"
)

// Config configures a Proxy. Zero fields take their defaults.
type Config struct {
	Node     string
	Logger   *slog.Logger
	Registry prometheus.Registerer // nil disables metrics
	// Hold is how long a request waits for a row when none is in rotation or all are at MaxInFlight. The
	// default is 2 s; replacing a container takes about 1 s.
	Hold time.Duration
	// PlannedHold replaces Hold, if it is longer, while a service is Expected. The default is 60 s,
	// which covers a slow start and is as long as nginx and common load balancers wait.
	PlannedHold time.Duration
	// UsePreview is called for each admitted request to a preview that is not a call by name, and end
	// when the request is over. Neither may block. It may be nil.
	UsePreview func(project string) (end func())
	// RecordRequest is called for each request that failed or was slow, or that the proxy refused or cut.
	// It must not block, and may be nil.
	RecordRequest func(RecordedRequest)
	// DrainTimeout is how long in-flight requests may continue after Run's context is done. The
	// default is 8 s, so that a node stops within 10 s.
	DrainTimeout time.Duration
	// DrainIdleTimeout is how long a shutdown waits for a request on a connection that was just opened or
	// used. The default is 500 ms, longer than a round trip around the world.
	DrainIdleTimeout time.Duration
	// DialTimeout limits connecting to a row. The default is 500 ms; connecting to a removed
	// container's address would otherwise hang for 3 s.
	DialTimeout time.Duration
	// HeaderTimeout limits reading a request header, from its first byte. The default is 10 s.
	HeaderTimeout time.Duration
	// IdleTimeout is how long a client connection may be idle between requests.
	// The default is 75 s, above the 60 s of common load balancers.
	IdleTimeout time.Duration
	// BodyTimeout is how long a client may stall while sending a body or reading a response. The
	// default is 60 s, enough for a phone to switch networks.
	BodyTimeout time.Duration
	// MinBodyRate is the minimum average rate of a request body in bytes per second, enforced after
	// MinBodyAfter. Without it, a client that sends a byte per minute could occupy a row for hours.
	// The default is 256.
	MinBodyRate int
	// MinBodyAfter is the grace period before MinBodyRate is enforced. The default is 30 s.
	MinBodyAfter time.Duration
	// ResponseIdleTimeout is how long a row may send nothing in the middle of a response. The default is
	// 10 min, because event streams can be idle for long.
	ResponseIdleTimeout time.Duration
	// HalfCloseTimeout is how long to wait for a silent row after the client has half-closed. After that
	// the client is assumed to be gone and the row is released. The default is 10 s, so a client
	// that only closed its sending side still gets any earlier response.
	HalfCloseTimeout time.Duration
	// abandonAfter is how long a client must have waited for RowResponses.Abandoned to count it.
	abandonAfter time.Duration
	// lateAfter is how long a request waits for its response header before it counts as late.
	lateAfter time.Duration
	// bufferMemory and bufferDisk are the node's budget in bytes; see spool_budget.go.
	bufferMemory, bufferDisk int64
	// SpoolDir is on the disk for the bodies of Service.Buffer that do not fit in memory. Their files have no
	// names. If it is empty, those bodies stream.
	SpoolDir string
	// MaxConns limits this node's client connections.
	// The default is 20,000, which is 200 MiB at 10 KiB per idle connection.
	MaxConns int
	// ClusterTime returns the time by which requests are counted, if that is not the system's.
	ClusterTime func() time.Time
	// MaxInFlight limits this node's in-flight requests per row; further requests are queued. The
	// default is 1,024; beyond that, a single-CPU container only responds more slowly. Upgraded
	// connections and event streams do not count.
	MaxInFlight int
	// MaxQueue limits the requests per service that wait for a row with spare capacity, and
	// separately those that wait for an Expected service. The default is 1,024.
	MaxQueue int
	// MaxHeaderBytes limits the size of a request header in bytes. The default is 64 KiB, eight times the
	// most that browsers send.
	MaxHeaderBytes int
	// MaxHeaderFields limits the number of request header fields. The default is 128.
	MaxHeaderFields int
	// MaxTarget limits the request target in bytes. The default is 16 KiB, four times what browsers
	// send.
	MaxTarget int
	// TrustedProxies lists the peers that may set X-Forwarded-* and Forwarded. Those headers are
	// replaced for all other peers, but see TrustsCall.
	TrustedProxies []netip.Prefix
	// ProxyProtocolFrom lists the peers that may announce a client's address in a PROXY protocol
	// header.
	ProxyProtocolFrom []netip.Prefix
	// AccessLog logs one in this many requests. 0 disables the log, and 1 logs every request.
	AccessLog int
	// Redirects selects when to redirect HTTP to HTTPS. The default is RedirectAuto.
	Redirects RedirectMode
	// Nodes reaches containers through their own nodes. It may be nil.
	Nodes Nodes
	// ClientAddresses serves Service.ClientAddress. If it is nil, this node lacks the rights.
	ClientAddresses ClientAddresses
	// IsLocalPeer reports whether a peer may use service discovery addresses. If it is nil, all may.
	IsLocalPeer func(netip.Addr) bool
	// IsClosedPeer reports whether a peer may connect only to service discovery addresses. It may be nil.
	IsClosedPeer func(netip.Addr) bool
	// AdmitCall reports whether a local peer may connect to a service's address. If so, closed is called
	// when the connection has ended; until then, conn may be shut down. If it is nil, all may.
	AdmitCall func(conn *net.TCPConn, peer netip.Addr, service string) (closed func(), ok bool)
	// TrustsCall reports whether an admitted caller's forwarding headers reach a service unchanged. If it is
	// nil, they never do. It is asked again for a trusted connection after each new table.
	TrustsCall func(peer netip.Addr, service string) bool
	// Diverter takes some connections of the TLS port. It may be nil.
	Diverter Diverter
	// Dial connects to a row, with the settings of d, including its Control. If it is nil, d is used directly.
	// A timeout cancels ctx with the cause os.ErrDeadlineExceeded.
	Dial func(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error)
}

// upstreamIdleTimeout is how long a connection to a row is kept without a request.
const upstreamIdleTimeout = 30 * time.Second

func (c Config) withDefaults() Config {
	duration := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}

	number := func(n *int, v int) {
		if *n == 0 {
			*n = v
		}
	}

	duration(&c.Hold, 2*time.Second)
	duration(&c.PlannedHold, 60*time.Second)
	duration(&c.DrainTimeout, 8*time.Second)
	duration(&c.DrainIdleTimeout, defaultLastCall)
	duration(&c.DialTimeout, 500*time.Millisecond)
	duration(&c.HeaderTimeout, 10*time.Second)
	duration(&c.IdleTimeout, 75*time.Second)
	number(&c.MaxConns, 20_000)
	duration(&c.BodyTimeout, 60*time.Second)
	duration(&c.ResponseIdleTimeout, 10*time.Minute)
	duration(&c.HalfCloseTimeout, 10*time.Second)
	duration(&c.abandonAfter, 9800*time.Millisecond) // a client's timeout of 10 s starts before its request arrives
	duration(&c.lateAfter, 100*time.Millisecond)
	c.bufferMemory = cmp.Or(c.bufferMemory, defaultBufferMemory)
	c.bufferDisk = cmp.Or(c.bufferDisk, defaultBufferDisk)
	number(&c.MinBodyRate, 256)
	duration(&c.MinBodyAfter, 30*time.Second)
	number(&c.MaxInFlight, 1024)
	number(&c.MaxQueue, 1024)
	number(&c.MaxHeaderBytes, http1.MaxHeaderBytes)
	number(&c.MaxHeaderFields, http1.MaxHeaderFields)
	number(&c.MaxTarget, http1.MaxTargetBytes)
	c.Redirects = cmp.Or(c.Redirects, RedirectAuto)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}

	return c
}

// Default returns a Config with all defaults filled in.
func Default() Config { return Config{}.withDefaults() }

// noTimeout is a timeout that never expires.
const noTimeout = 100 * 365 * 24 * time.Hour

// limitsFor returns the settings whose HeaderTimeout, BodyTimeout and MinBodyRate apply to a client. Those limits
// keep strangers from occupying containers. A caller by name is no stranger, and may be as slow as its own client.
func (p *Proxy) limitsFor(peer *peerInfo) *Config {
	if peer.inside {
		return &p.callCfg
	}
	return &p.cfg
}

// isTooSlow reports whether a client has sent too little of its body in the time that it was waited for.
func (c *Config) isTooSlow(bytes int64, waited time.Duration) bool {
	return waited > c.MinBodyAfter && bytes < int64(waited/time.Second)*int64(c.MinBodyRate)
}

// halfOfConns limits a kind of long-lived connection, so that it leaves room for other requests.
func (c *Config) halfOfConns() int64 { return int64(c.MaxConns+1) / 2 }

func anyContains(prefixes []netip.Prefix, peer netip.Addr) bool {
	for _, p := range prefixes {
		if p.Contains(peer) {
			return true
		}
	}
	return false
}
