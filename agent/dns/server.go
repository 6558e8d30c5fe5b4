package dns

import (
	"context"
	"net"
	"net/netip"
	"strings"

	"github.com/miekg/dns"
	"golang.org/x/sync/errgroup"
)

// Server answers for the names of one zone, and asks the machine's own resolvers for all others.
type Server struct {
	Zone string // without a dot at its end
	// Find gives the address of a name below the zone.
	Find func(name string) (a netip.Addr, found bool)
	// May says who may ask.
	May  func(netip.Addr) bool
	Conf Conf
}

// responseTTL of an answer in seconds: a service keeps its address as long as it is there.
const responseTTL = 30

// Serve answers by UDP and TCP until ctx ends. It closes both.
func (s *Server) Serve(ctx context.Context, packets net.PacketConn, stream net.Listener) error {
	var g errgroup.Group
	for _, d := range []*dns.Server{{PacketConn: packets}, {Listener: stream}} {
		up := make(chan struct{})
		d.Handler, d.NotifyStartedFunc = dns.HandlerFunc(s.handleQuery), func() { close(up) }
		g.Go(func() error {
			defer context.AfterFunc(ctx, func() {
				<-up
				d.Shutdown() // who was asking asks again
			})()
			return d.ActivateAndServe()
		})
	}
	return g.Wait()
}

// handleQuery answers one question.
func (s *Server) handleQuery(w dns.ResponseWriter, q *dns.Msg) {
	from, err := netip.ParseAddrPort(w.RemoteAddr().String())
	if err != nil || !s.May(from.Addr()) || len(q.Question) != 1 {
		w.Close()
		return
	}
	name, inZone := s.trimZone(q.Question[0].Name)
	if !inZone {
		w.WriteMsg(s.Conf.forward(q, w.RemoteAddr().Network()))
		return
	}
	reply := new(dns.Msg).SetReply(q)
	reply.Authoritative, reply.RecursionAvailable = true, true
	a, found := s.Find(name)
	switch {
	case !found:
		reply.Rcode = dns.RcodeNameError
	case q.Question[0].Qtype == dns.TypeA:
		reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: responseTTL}, A: a.AsSlice()}}
	}
	w.WriteMsg(reply)
}

// trimZone says whether a name is of the zone, and which.
func (s *Server) trimZone(name string) (relative string, inZone bool) {
	name = strings.ToLower(strings.TrimSuffix(name, "."))
	if name == s.Zone {
		return "", true
	}
	return strings.CutSuffix(name, "."+s.Zone)
}
