package dns

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/miekg/dns"

	"orch/scripts/testkit/testutil"
)

// startServer runs a server on loopback until the test ends, and returns its address.
func startServer(t *testing.T, s *Server) string {
	t.Helper()
	addr := testutil.ReserveAddr()
	stream, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	packets, err := net.ListenPacket("udp", addr)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ctx, packets, stream) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return addr
}

func query(t *testing.T, addr, network, name string, rrtype uint16) *dns.Msg {
	t.Helper()
	c := dns.Client{Net: network}
	reply, _, err := c.Exchange(new(dns.Msg).SetQuestion(name, rrtype), addr)
	if err != nil {
		t.Fatalf("query %s over %s: %v", name, network, err)
	}
	return reply
}

// TestServerResolvesZoneAndForwardsOtherQueries also checks that the server uses the first resolver
// that responds, and never itself.
func TestServerResolvesZoneAndForwardsOtherQueries(t *testing.T) {
	subnet := testutil.ReserveNetwork()
	resolver := subnet + ".53"
	packets, err := net.ListenPacket("udp", net.JoinHostPort(resolver, "53"))
	if err != nil {
		testutil.Missing(t, "cannot listen on port 53: %v", err)
	}
	started := make(chan struct{})
	r := &dns.Server{PacketConn: packets, NotifyStartedFunc: func() { close(started) }, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		reply := new(dns.Msg).SetReply(q)
		reply.Answer = []dns.RR{&dns.A{
			Hdr: dns.RR_Header{Name: q.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET},
			A:   net.IPv4(10, 9, 8, 7),
		}}
		w.WriteMsg(reply)
	})}
	ended := make(chan error, 1)
	go func() { ended <- r.ActivateAndServe() }()
	<-started
	t.Cleanup(func() { r.Shutdown(); <-ended })

	self := netip.MustParseAddr(subnet + ".1")
	conf := filepath.Join(t.TempDir(), "resolv.conf")
	text := fmt.Sprintf("search example.com\nnameserver %s\nnameserver %s.54\nnameserver %s\n", self, subnet, resolver)
	if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	s := &Server{
		Zone: "orch", Conf: ResolvConf{[]string{conf, conf}, self}, Allows: netip.Addr.IsLoopback,
		Find: func(name string) (netip.Addr, bool) {
			return netip.MustParseAddr("169.254.32.2"), name == "users"
		},
	}
	addr := startServer(t, s)
	for _, network := range []string{"udp", "tcp"} {
		for _, name := range []string{"users.orch.", "USERS.Orch."} {
			if reply := query(t, addr, network, name, dns.TypeA); len(reply.Answer) != 1 ||
				reply.Answer[0].(*dns.A).A.String() != "169.254.32.2" {
				t.Errorf("%s over %s: reply = %v, want the service's address", name, network, reply)
			}
		}
		if reply := query(t, addr, network, "users.orch.", dns.TypeAAAA); reply.Rcode != dns.RcodeSuccess || len(reply.Answer) != 0 {
			t.Errorf("AAAA query: reply = %v, want no records", reply)
		}
		for _, name := range []string{"nobody.orch.", "x.users.orch.", "orch."} {
			if reply := query(t, addr, network, name, dns.TypeA); reply.Rcode != dns.RcodeNameError {
				t.Errorf("%s: reply = %v, want NXDOMAIN", name, reply)
			}
		}
	}
	if reply := query(t, addr, "udp", "shop.example.com.", dns.TypeA); len(reply.Answer) != 1 ||
		reply.Answer[0].(*dns.A).A.String() != "10.9.8.7" {
		t.Errorf("external name: reply = %v, want the resolver's address", reply)
	}
	if servers, search := s.Conf.ForContainer("orch"); !slices.Equal(servers, []string{self.String()}) ||
		!slices.Equal(search, []string{"orch", "example.com"}) {
		t.Errorf("ForContainer = %q, %q, want this server and both search domains", servers, search)
	}
	noResolvers := startServer(t, &Server{Zone: "orch", Allows: s.Allows,
		Conf: ResolvConf{Files: []string{conf + ".gone"}}})
	if reply := query(t, noResolvers, "udp", "shop.example.com.", dns.TypeA); reply.Rcode != dns.RcodeServerFailure {
		t.Errorf("without resolvers: reply = %v, want SERVFAIL", reply)
	}
}

// TestServerIgnoresDisallowedClients checks that the server is not an open resolver.
func TestServerIgnoresDisallowedClients(t *testing.T) {
	addr := startServer(t, &Server{Zone: "orch", Allows: func(netip.Addr) bool { return false }})
	c := dns.Client{Net: "tcp"}
	if reply, _, err := c.Exchange(new(dns.Msg).SetQuestion("users.orch.", dns.TypeA), addr); err == nil {
		t.Errorf("reply = %v, want none", reply)
	}
}

func TestServerResolvesNamesOutsideTheZoneForSomeClients(t *testing.T) {
	addr := startServer(t, &Server{
		Zone: "orch", Allows: netip.Addr.IsLoopback, Conf: ResolvConf{Files: []string{filepath.Join(t.TempDir(), "missing")}},
		FindFor: func(client netip.Addr, name string) (netip.Addr, bool) {
			return client, slices.Contains([]string{"my_db", "db.example.com", "localhost"}, name)
		},
	})
	for _, name := range []string{"My_DB.orch.", "my_db.", "DB.example.com.", "db.example.com.orch."} {
		if reply := query(t, addr, "udp", name, dns.TypeA); len(reply.Answer) != 1 || !reply.Answer[0].(*dns.A).A.IsLoopback() {
			t.Errorf("%s: reply = %v, want the client's address", name, reply)
		}
		if reply := query(t, addr, "udp", name, dns.TypeAAAA); reply.Rcode != dns.RcodeSuccess || len(reply.Answer) != 0 {
			t.Errorf("AAAA query for %s: reply = %v, want no records", name, reply)
		}
	}
	for name, rrtype := range map[string]uint16{"db.example.com.": dns.TypeTXT, "www.example.com.": dns.TypeA, "localhost.": dns.TypeA} {
		if reply := query(t, addr, "udp", name, rrtype); reply.Rcode != dns.RcodeServerFailure {
			t.Errorf("%s: reply = %v, want it forwarded, which fails without resolvers", name, reply)
		}
	}
}

func TestContainersGetIPv4ResolversFirst(t *testing.T) {
	conf := ResolvConf{[]string{filepath.Join(t.TempDir(), "resolv.conf")}, netip.MustParseAddr("127.0.0.2")}
	for ipv4, want := range map[string][]string{
		"nameserver 192.0.2.1\nnameserver 192.0.2.2\n": {"192.0.2.1", "192.0.2.2"},
		"nameserver 192.0.2.1\n":                       {"192.0.2.1", "2001:db8::1"},
		"":                                             {"2001:db8::1", "2001:db8::2"},
	} {
		if err := os.WriteFile(conf.Files[0], []byte("nameserver 2001:db8::1\nnameserver 2001:db8::2\n"+ipv4), 0o600); err != nil {
			t.Fatal(err)
		}
		if servers, _ := conf.ForContainer("orch"); !slices.Equal(servers[1:], want) {
			t.Errorf("servers = %q, want this node and %q", servers, want)
		}
	}
}
