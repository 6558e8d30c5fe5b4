package proxy

import (
	"bytes"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"orch/proxy/turns"
)

// routingTable is a Table indexed for request lookups.
type routingTable struct {
	index    atomic.Uint64
	table    Table
	routes   []route            // routes for all hosts, longest prefix first
	hosts    map[string][]route // routes by host, with a leading dot for wildcards; nil if there are none
	services map[string]*service
	byAddr   map[netip.Addr]addressOwner // by service discovery address
	certs    *certStore                  // nil if the table has no TLS material
	changed  chan struct{}               // closed when this table is replaced
}

// service is a Service with its upstreams and its turns.
type service struct {
	Service
	rows []*upstream // in rotation
	// fallbacks is the number of rows at the end that get no turns. It is 0 if there are no other
	// rows.
	fallbacks int
	// mixedBuilds is true if rows has more than one build.
	mixedBuilds bool
	// peers has the rows that get turns, by build. It is nil if they keep their strict order.
	peers    map[uint64][]*upstream
	targets  *targetSet
	replicas []*replica
	// startingUntil is when closed ports begin to count as closed; see Unchecked.
	startingUntil time.Time
	// downSince is when it lost its last row, unless it has one or one is Expected.
	downSince time.Time

	turnMode    turns.Mode
	turns       *turns.Allocator
	queue       *waitQueue
	balancer    *balancer
	origin      *originSample
	senders     *clientCounter
	headerLines []byte    // Headers in wire format
	localStats  *rowStats // responses that the proxy generated itself
	// localHeaderLines are the Headers for those responses, in wire format.
	localHeaderLines string

	restricted   bool // it has an access rule
	deniedAgents agentParts
	limiter      *rateLimiter // nil if unused, like auth and sticky
	auth         *basicAuth
	sticky       *stickyCookies
}

// SetTable installs a new table. After it returns, no new request claims a row that is absent or
// draining. Setting an unchanged table costs only a comparison.
func (p *Proxy) SetTable(t Table) {
	p.mu.Lock()
	defer p.mu.Unlock()

	old := p.routing.Load()
	if old != nil && sameTable(old.table, t) {
		old.index.Store(t.Index)
		p.pruneUpstreams()
		return
	}

	next := &routingTable{
		table: t, services: map[string]*service{}, byAddr: map[netip.Addr]addressOwner{}, certs: newCertStore(t.TLS),
		changed: make(chan struct{}),
	}
	next.index.Store(t.Index)

	keep := map[rowKey]bool{}
	for _, s := range t.Services {
		svc := p.buildService(s, keep)
		svc.turns.SetBatched(t.BatchTurns && svc.turnMode == turns.LeasedMode)
		svc.turns.SetRoundSize(len(svc.rowsWithTurns()))
		next.services[s.Name] = svc
		if s.DiscoveryAddr.IsValid() {
			next.byAddr[s.DiscoveryAddr] = addressOwner{service: s.Name}
		}
		for _, r := range s.Routes {
			next.addRoute(r, svc)
		}
	}

	next.sortRoutes()
	p.pruneBuildStats(next)
	p.updateTargets(next)
	p.updateReplicas(old, next)

	p.routing.Store(next)

	for k, u := range p.upstreams {
		if !keep[k] {
			u.drain()
			u.idle.close()
		}
	}
	p.pruneUpstreams()

	for name, t := range p.turns {
		if next.services[name] == nil {
			t.Stop()
			delete(p.turns, name)
			delete(p.queues, name)
		}
	}

	if old != nil {
		p.scheduleCloses(old, next)
		close(old.changed)
	}
}

// buildService builds the routing state for s and marks its rows in keep. p.mu must be held.
func (p *Proxy) buildService(s Service, keep map[rowKey]bool) *service {
	svc := &service{
		Service: s, turnMode: turns.ModeOf(s.Mode), turns: p.turnsOf(s.Name), queue: p.queues[s.Name],
		localStats: p.statsOf(s.Name, 0), headerLines: encodeHeaders(s.Headers), localHeaderLines: encodeLocalHeaders(s.Headers),
	}
	svc.turns.SetAsleep(s.Preview.Asleep)
	svc.Redirects = sortRedirects(s.Redirects)

	var fallbacks []*upstream
	for _, r := range s.Rows {
		k := rowKey{s.Name, r.Number, r.Generation, r.Addr, r.Direct, r.Node}
		u := p.upstreams[k]
		if u == nil {
			u = &upstream{Row: r, service: s.Name, limit: uint64(p.cfg.MaxInFlight), stats: p.statsOf(s.Name, r.Number)}
			u.late.Store(new(atomic.Int64))
			p.upstreams[k] = u
		}

		keep[k] = true
		u.build.Store(p.buildStatsOf(&s, r.Build))

		if r.Draining {
			u.drain()
			u.idle.close()
			continue
		}

		if s.NoKeepAlive {
			u.idle.close()
		} else {
			u.idle.open()
		}

		u.restore()
		if r.Fallback { // not u.Fallback, which is from the first table that had the row
			fallbacks = append(fallbacks, u)
			continue
		}
		svc.rows = append(svc.rows, u)
	}

	if len(svc.rows) > 0 {
		svc.fallbacks = len(fallbacks)
	}
	svc.rows = append(svc.rows, fallbacks...)
	svc.mixedBuilds = hasMixedBuilds(svc.rows)

	previous := p.routing.Load().services[s.Name]
	p.setUpBalancing(svc, previous)
	svc.notePauseEnd(previous, p.cfg.PlannedHold)
	svc.noteOutage(previous)
	svc.keepOrigin(previous)
	svc.keepClients(previous)
	svc.sticky = newStickyCookies(svc)
	svc.setAccessRules(previous)
	return svc
}

// pruneUpstreams drops the upstreams that have left the table and have no requests in flight.
func (p *Proxy) pruneUpstreams() {
	if len(p.upstreams) == p.tableRowCount() {
		return
	}
	known := map[rowKey]bool{}
	for _, s := range p.routing.Load().table.Services {
		for _, r := range s.Rows {
			known[rowKey{s.Name, r.Number, r.Generation, r.Addr, r.Direct, r.Node}] = true
		}
	}
	for k, u := range p.upstreams {
		if !known[k] && u.inFlight() == 0 {
			delete(p.upstreams, k)
		}
	}
}

// forgetRemoved drops what is left of removed services, once their last requests have ended. It returns
// how much that takes from upstreamResponseCount.
func (p *Proxy) forgetRemoved() (responses uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()

	services, busy := p.routing.Load().services, map[string]bool{}
	for _, set := range [...]map[rowKey]*upstream{p.upstreams, p.targetSlots} {
		for k, u := range set {
			switch {
			case services[k.service] != nil:
			case u.inFlight() == 0:
				delete(set, k)
			default: // it would still count there if the service came back
				busy[k.service] = true
			}
		}
	}

	for k, s := range p.stats {
		if services[k.service] != nil || busy[k.service] {
			continue
		}
		if k.number != 0 {
			responses += s.count()
		}
		delete(p.stats, k)
	}

	return responses
}

func (p *Proxy) tableRowCount() int {
	n := 0
	for _, s := range p.routing.Load().table.Services {
		n += len(s.Rows)
	}
	return n
}

// sameTable compares everything but the index.
func sameTable(a, b Table) bool {
	return a.Unavailable == b.Unavailable && a.BatchTurns == b.BatchTurns && a.TLS == b.TLS &&
		slices.EqualFunc(a.Services, b.Services, sameService)
}

// sameService compares every field of Service, in the order of their declaration.
func sameService(a, b Service) bool {
	same := []bool{
		a.Name == b.Name,
		slices.Equal(a.Routes, b.Routes),
		a.Mode == b.Mode,
		slices.Equal(a.Rows, b.Rows),
		a.HealthPath == b.HealthPath,
		a.HealthHost == b.HealthHost,
		a.HealthTimeout == b.HealthTimeout,
		a.StripPrefix == b.StripPrefix,
		a.TCP == b.TCP,
		a.DiscoveryAddr == b.DiscoveryAddr,
		slices.Equal(a.Headers, b.Headers),
		slices.Equal(a.Redirects, b.Redirects),
		a.Page == b.Page,
		a.ExposeInternal == b.ExposeInternal,
		a.DebugHeaders == b.DebugHeaders,
		a.CountAll == b.CountAll,
		slices.Equal(a.Uncounted, b.Uncounted),
		a.MaxBody == b.MaxBody,
		a.Timeout == b.Timeout,
		a.Port == b.Port,
		slices.Equal(a.Targets, b.Targets),
		a.ClientAddress == b.ClientAddress,
		a.Readiness == b.Readiness,
		a.Drain == b.Drain,
		slices.Equal(a.LostNodes, b.LostNodes),
		slices.Equal(a.Replicas, b.Replicas),
		a.Expected == b.Expected,
		a.Unchecked == b.Unchecked,
		a.Stopped == b.Stopped,
		a.FailsTogether == b.FailsTogether,
		a.Preview == b.Preview,
		a.CountBuilds == b.CountBuilds,
		a.WatchFirstResponse == b.WatchFirstResponse,
		a.RotateRounds == b.RotateRounds,
		a.SlowAfter == b.SlowAfter,
		a.FirstStart == b.FirstStart,
		a.NoKeepAlive == b.NoKeepAlive,
		a.KeepAliveIfBusy == b.KeepAliveIfBusy,
		a.Buffer == b.Buffer,
		a.MaxInFlight == b.MaxInFlight,
		a.Compress == b.Compress,
		slices.EqualFunc(a.StickyKeys, b.StickyKeys, bytes.Equal),
		slices.Equal(a.DenyAddresses, b.DenyAddresses),
		slices.Equal(a.DenyAgents, b.DenyAgents),
		slices.Equal(a.Allow, b.Allow),
		maps.Equal(a.BasicAuth, b.BasicAuth),
		a.RateLimit == b.RateLimit,
		bytes.Equal(a.LoginKey, b.LoginKey),
	}

	return !slices.Contains(same, false)
}

// turnsOf returns a service's turn allocator, creating it if needed. p.mu must be held.
func (p *Proxy) turnsOf(service string) *turns.Allocator {
	t := p.turns[service]
	if t == nil {
		t = turns.NewAllocator(turns.Config{
			Service: service, Node: p.cfg.Node, Counter: p.counter, Seq: &p.turnSeq, ClusterTime: p.cfg.ClusterTime,
		})
		p.turns[service] = t
		p.queues[service] = newWaitQueue(p.cfg.MaxQueue)
		if p.startRefiller != nil {
			p.startRefiller(t)
		}
	}
	return t
}

// statsOf returns a row's statistics, creating them if needed. p.mu must be held.
func (p *Proxy) statsOf(service string, number int) *rowStats {
	k := statsKey{service, number}
	s := p.stats[k]
	if s == nil {
		s = &rowStats{}
		p.stats[k] = s
	}
	return s
}

// TableIndex returns the index of the table that all new requests use.
func (p *Proxy) TableIndex() uint64 { return p.routing.Load().index.Load() }

// RowLoad is the number of this proxy's in-flight requests on a row.
type RowLoad struct {
	Service    string `json:"Service"`
	Number     int    `json:"Number"`
	Generation uint64 `json:"Generation"`
	InFlight   int    `json:"InFlight"`
}

// InFlight returns the rows with in-flight requests, including rows that have left the table. A row
// may appear more than once.
func (p *Proxy) InFlight() []RowLoad {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []RowLoad
	for _, set := range [...]map[rowKey]*upstream{p.upstreams, p.targetSlots} {
		for k, u := range set {
			if n := u.inFlight(); n > 0 {
				out = append(out, RowLoad{k.service, k.number, k.generation, n})
			}
		}
	}
	return out
}

// AddLoad adds to a service's next usage report. busy is the time that its requests were in flight
// on this node, and worked is the CPU time of its containers on this node, both in milliseconds.
func (p *Proxy) AddLoad(service string, busy, worked uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.turns[service]; t != nil {
		t.AddLoad(busy, worked)
	}
}
