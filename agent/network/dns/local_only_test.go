package dns

import (
	"net/netip"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/miekg/dns"
)

// The server has no resolvers, so a query that it forwards ends in SERVFAIL.
func TestQueriesOfALocalOnlyClientAreNotForwarded(t *testing.T) {
	var localOnly atomic.Bool
	addr := startServer(t, &Server{
		Zone: "orch", Allows: netip.Addr.IsLoopback,
		Conf:      ResolvConf{Files: []string{filepath.Join(t.TempDir(), "none")}},
		FindFor:   func(client netip.Addr, name string) (netip.Addr, bool) { return client, name == "db" },
		LocalOnly: func(client netip.Addr) bool { return client.IsLoopback() && localOnly.Load() },
	})
	outside := map[string]uint16{
		"mail.test.": dns.TypeA, "www.test.": dns.TypeAAAA, "test.": dns.TypeMX, "db.": dns.TypeTXT, ".": dns.TypeNS,
		"1.2.0.192.in-addr.arpa.": dns.TypePTR,
	}
	for only, want := range map[bool]int{false: dns.RcodeServerFailure, true: dns.RcodeNameError} {
		localOnly.Store(only)
		for _, network := range []string{"udp", "tcp"} {
			for name, rrtype := range outside {
				if reply := query(t, addr, network, name, rrtype); reply.Rcode != want {
					t.Errorf("%s over %s, local only = %t: reply = %v, want %s", name, network, only, reply,
						dns.RcodeToString[want])
				}
			}
			for _, name := range []string{"db.", "db.orch."} {
				if reply := query(t, addr, network, name, dns.TypeA); len(reply.Answer) != 1 {
					t.Errorf("%s over %s, local only = %t: reply = %v, want an address", name, network, only, reply)
				}
			}
		}
	}
}
