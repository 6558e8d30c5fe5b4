package dns

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/errgroup"
)

// Server is authoritative for one zone and forwards all other queries to the host's resolvers.
type Server struct {
	Zone string // without a trailing dot
	// Find returns the address of a name, given relative to the zone.
	Find func(name string) (a netip.Addr, found bool)
	// FindFor is like Find for one client, and takes precedence over it. It is also asked for the
	// addresses of names outside the zone, which are forwarded unless it finds them.
	FindFor func(client netip.Addr, name string) (a netip.Addr, found bool)
	// Allows reports whether a client is allowed to send queries.
	Allows func(netip.Addr) bool
	// LocalOnly reports whether a client's queries are never forwarded. It may be nil.
	LocalOnly func(netip.Addr) bool
	Conf      ResolvConf

	forwarded atomic.Int32 // the queries that wait for a resolver
}

// responseTTL is the TTL in seconds. A service keeps its address for as long as it exists.
const responseTTL = 30

// shutdownGrace is how long a stopping server waits for resolvers. Clients retry interrupted queries.
const shutdownGrace = 2 * time.Second

// Serve serves DNS over UDP and TCP until ctx is done, and then closes both sockets.
func (s *Server) Serve(ctx context.Context, packets net.PacketConn, stream net.Listener) error {
	forwarding, interrupt := context.WithCancel(context.WithoutCancel(ctx))
	defer interrupt()
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) { s.handleQuery(forwarding, w, q) })

	// Over UDP, the timeout only wakes the server, and a node may have one for each service.
	udp := &dns.Server{PacketConn: packets, ReadTimeout: time.Hour, UDPSize: dns.DefaultMsgSize}

	var g errgroup.Group
	for _, d := range []*dns.Server{udp, {Listener: stream}} {
		started := make(chan struct{})
		d.Handler, d.NotifyStartedFunc = handler, func() { close(started) }
		g.Go(func() error {
			defer context.AfterFunc(ctx, func() {
				<-started
				defer time.AfterFunc(shutdownGrace, interrupt).Stop()
				d.Shutdown()
			})()
			return d.ActivateAndServe()
		})
	}
	return g.Wait()
}

// handleQuery responds to one query.
func (s *Server) handleQuery(ctx context.Context, w dns.ResponseWriter, q *dns.Msg) {
	from, err := netip.ParseAddrPort(w.RemoteAddr().String())
	if err != nil || !s.Allows(from.Addr()) || len(q.Question) != 1 {
		w.Close()
		return
	}

	a, found, inZone := s.lookup(from.Addr().Unmap(), q.Question[0])
	if !found && !inZone && (s.LocalOnly == nil || !s.LocalOnly(from.Addr())) {
		s.forwardQuery(ctx, w, q)
		return
	}

	reply := new(dns.Msg).SetReply(q)
	reply.Authoritative, reply.RecursionAvailable = true, true
	reply.Compress = true // so that the longest name and its address fit in 512 bytes

	switch {
	case !found:
		reply.Rcode = dns.RcodeNameError
	case q.Question[0].Qtype == dns.TypeA:
		reply.Answer = []dns.RR{&dns.A{
			Hdr: dns.RR_Header{Name: q.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: responseTTL},
			A:   a.AsSlice(),
		}}
	}

	w.WriteMsg(reply)
}

// forwardQuery responds with the reply of the host's resolvers.
func (s *Server) forwardQuery(ctx context.Context, w dns.ResponseWriter, q *dns.Msg) {
	network := w.RemoteAddr().Network()

	var reply []byte
	if s.forwarded.Add(1) <= maxForwarded {
		reply = s.Conf.forward(ctx, q, network)
	}
	s.forwarded.Add(-1)

	if reply != nil {
		w.Write(fitReply(q, reply, replyLimit(q, network)))
	} else if ctx.Err() == nil {
		w.WriteMsg(new(dns.Msg).SetRcode(q, dns.RcodeServerFailure))
	}
}

// lookup returns the address that a client gets for a question, and whether its name is in the zone.
func (s *Server) lookup(client netip.Addr, q dns.Question) (a netip.Addr, found, inZone bool) {
	name, inZone := s.trimZone(q.Name)
	wantsAddress := (q.Qtype == dns.TypeA || q.Qtype == dns.TypeAAAA) && name != "localhost"
	switch {
	case s.FindFor != nil && (inZone || wantsAddress):
		a, found = s.FindFor(client, name)
	case inZone:
		a, found = s.Find(name)
	}
	return a, found, inZone
}

// trimZone returns name relative to the zone, and reports whether it is in the zone.
func (s *Server) trimZone(name string) (relative string, inZone bool) {
	name = strings.ToLower(strings.TrimSuffix(name, "."))
	if name == s.Zone {
		return "", true
	}
	return strings.CutSuffix(name, "."+s.Zone)
}
