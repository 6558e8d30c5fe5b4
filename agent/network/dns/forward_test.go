package dns

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"orch/scripts/testkit/testutil"
)

// startForwarder runs a server whose only resolver responds with handler on the given networks. It
// returns the server's address.
func startForwarder(t *testing.T, handler dns.HandlerFunc, networks ...string) string {
	t.Helper()
	resolver := testutil.ReserveNetwork() + ".53"
	for _, network := range networks {
		started, ended := make(chan struct{}), make(chan error, 1)
		r := &dns.Server{Addr: resolver + ":53", Net: network, Handler: handler, UDPSize: dns.DefaultMsgSize}
		r.NotifyStartedFunc = func() { close(started) }
		go func() { ended <- r.ListenAndServe() }()
		select {
		case <-started:
			t.Cleanup(func() { r.Shutdown(); <-ended })
		case err := <-ended:
			testutil.Missing(t, "cannot listen on port 53: %v", err)
		}
	}

	conf := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(conf, []byte("nameserver "+resolver+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return startServer(t, &Server{Zone: "orch", Allows: netip.Addr.IsLoopback, Conf: ResolvConf{Files: []string{conf}}})
}

// exchangeSized returns the reply to q, and its size on the wire.
func exchangeSized(t *testing.T, addr, network string, q *dns.Msg) (*dns.Msg, int) {
	t.Helper()
	conn, err := dns.Dial(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.UDPSize = dns.MaxMsgSize
	conn.SetDeadline(time.Now().Add(time.Minute))

	if err := conn.WriteMsg(q); err != nil {
		t.Fatal(err)
	}
	packed, err := conn.ReadMsgHeader(nil)
	if err != nil {
		t.Fatal(err)
	}
	reply := new(dns.Msg)
	if err := reply.Unpack(packed); err != nil {
		t.Fatal(err)
	}
	return reply, len(packed)
}

const longTarget = "pay-api-production-1234567890.eu-central-1.balancer.cloud-provider.test."

// manyRecords answers a query for N.test with a CNAME and N records, uncompressed and whatever their size.
func manyRecords(w dns.ResponseWriter, q *dns.Msg) {
	question := q.Question[0]
	count, _ := strconv.Atoi(strings.TrimSuffix(question.Name, ".test."))
	data := map[uint16]string{
		dns.TypeA: "A 192.0.2.%d", dns.TypeAAAA: "AAAA 2001:db8::%d", dns.TypeTXT: "TXT token-%d",
		dns.TypeMX: "MX %d mail.test.", dns.TypeSRV: "SRV %d 0 80 db.test.",
	}

	reply := new(dns.Msg).SetReply(q)
	alias, _ := dns.NewRR(question.Name + " CNAME " + longTarget)
	reply.Answer = []dns.RR{alias}
	for i := range count {
		record, _ := dns.NewRR(longTarget + " " + fmt.Sprintf(data[question.Qtype], i))
		reply.Answer = append(reply.Answer, record)
	}
	w.WriteMsg(reply)
}

func TestForwardedRepliesFitOrAreTruncated(t *testing.T) {
	for _, networks := range [][]string{{"udp", "tcp"}, {"udp"}} {
		addr := startForwarder(t, manyRecords, networks...)
		for _, rrtype := range []uint16{dns.TypeA, dns.TypeAAAA, dns.TypeTXT, dns.TypeMX, dns.TypeSRV} {
			for _, ednsSize := range []uint16{0, 100, 512, 1232, 4096, 65535} {
				checkReplySize(t, addr, rrtype, ednsSize, 12)
				checkReplySize(t, addr, rrtype, ednsSize, 200)
			}
		}
	}
}

// checkReplySize queries a name with count records over UDP and TCP. An ednsSize of 0 means no EDNS.
func checkReplySize(t *testing.T, addr string, rrtype, ednsSize uint16, count int) {
	t.Helper()
	q := new(dns.Msg).SetQuestion(fmt.Sprintf("%d.test.", count), rrtype)
	if ednsSize > 0 {
		q.SetEdns0(ednsSize, false)
	}
	limit := max(int(ednsSize), 512)
	name := fmt.Sprintf("%d %s records, EDNS size %d", count, dns.TypeToString[rrtype], ednsSize)

	whole, wholeSize := exchangeSized(t, addr, "tcp", q)
	if whole.Truncated || len(whole.Answer) != count+1 {
		t.Errorf("%s: TCP gave %d records, truncated = %t, want all", name, len(whole.Answer), whole.Truncated)
	}

	reply, size := exchangeSized(t, addr, "udp", q)
	fits := count == 12 || wholeSize <= limit
	isWhole := len(reply.Answer) == count+1
	if size > limit || reply.Truncated == fits || isWhole != fits {
		t.Errorf("%s: UDP gave %d records in %d bytes, truncated = %t, want at most %d bytes, truncated = %t",
			name, len(reply.Answer), size, reply.Truncated, limit, !fits)
	}
}

func TestLargeQueryIsForwarded(t *testing.T) {
	q := new(dns.Msg).SetQuestion("1.test.", dns.TypeA).SetEdns0(1232, false)
	q.IsEdns0().Option = []dns.EDNS0{&dns.EDNS0_PADDING{Padding: make([]byte, 600)}}
	if reply, _ := exchangeSized(t, startForwarder(t, manyRecords, "udp"), "udp", q); len(reply.Answer) != 2 {
		t.Errorf("reply = %v, want two records", reply)
	}
}

func TestOwnReplyForTheLongestNameFits(t *testing.T) {
	addr := startServer(t, &Server{
		Zone: "orch", Allows: netip.Addr.IsLoopback,
		FindFor: func(client netip.Addr, _ string) (netip.Addr, bool) { return client, true },
	})
	name := strings.Repeat(strings.Repeat("a", 61)+".", 4) + "orch."
	reply, size := exchangeSized(t, addr, "udp", new(dns.Msg).SetQuestion(name, dns.TypeA))
	if size > 512 || len(reply.Answer) != 1 {
		t.Errorf("reply has %d records in %d bytes, want one in at most 512", len(reply.Answer), size)
	}
}

func TestFitReplyKeepsWhatItCannotImprove(t *testing.T) {
	q := new(dns.Msg).SetQuestion(longTarget, dns.TypeSRV)
	withRecords := func(count int, record string) []byte {
		reply := packCompressed(new(dns.Msg).SetReply(q))
		reply[7] = byte(count)
		return append(reply, strings.Repeat(record, count)...)
	}
	const compressedSRV = "\xc0\x0c\x00\x21\x00\x01\x00\x00\x00\x3c\x00\x08\x00\x00\x00\x00\x00\x50\xc0\x0c"
	const shortAddress = "\xc0\x0c\x00\x01\x00\x01\x00\x00\x00\x3c\x00\x03\x01\x02\x03"

	for _, record := range []string{compressedSRV, shortAddress} {
		if reply := withRecords(20, record); string(fitReply(q, reply, 512)) != string(reply) {
			t.Errorf("a reply of %d bytes with the record %q was changed", len(reply), record)
		}
		if got := fitReply(q, withRecords(40, record), 512); len(got) > 512 || !resolverReply(got).isTruncated() {
			t.Errorf("40 records %q gave %d bytes, want a truncated reply of at most 512", record, len(got))
		}
	}
}

func FuzzFitReply(f *testing.F) {
	q := new(dns.Msg).SetQuestion(longTarget, dns.TypeA)
	reply := new(dns.Msg).SetReply(q)
	for i := range 40 {
		header := dns.RR_Header{Name: longTarget, Rrtype: dns.TypeA, Class: dns.ClassINET}
		reply.Answer = append(reply.Answer, &dns.A{Hdr: header, A: net.IPv4(192, 0, 2, byte(i))})
	}
	f.Add(packCompressed(reply))
	f.Fuzz(func(t *testing.T, reply []byte) {
		if got := fitReply(q, reply, 512); len(got) > 512 {
			t.Errorf("reply has %d bytes, want at most 512", len(got))
		}
	})
}

func TestSlowAndFailingResolvers(t *testing.T) {
	type resolver struct {
		delay time.Duration
		rcode int
	}
	const (
		none   = -1
		second = time.Second

		beforeDockerGivesUp = 3800 * time.Millisecond
	)
	good, unknown := resolver{0, dns.RcodeSuccess}, resolver{0, dns.RcodeNameError}
	silent, down := resolver{time.Hour, none}, resolver{0, none}
	slow := resolver{3500 * time.Millisecond, dns.RcodeSuccess}
	failing, refusing := resolver{0, dns.RcodeServerFailure}, resolver{0, dns.RcodeRefused}

	for name, c := range map[string]struct {
		resolvers []resolver
		from      int // the position of the resolver whose reply is used
		after     time.Duration
	}{
		"none":                          {nil, none, 0},
		"the first responds":            {[]resolver{good, good}, 0, 0},
		"the first knows no such name":  {[]resolver{unknown, good}, 0, 0},
		"slow":                          {[]resolver{slow}, 0, slow.delay},
		"slower than a client's retry":  {[]resolver{{7 * second, dns.RcodeSuccess}}, 0, 7 * second},
		"slow, then silent":             {[]resolver{slow, silent}, 0, slow.delay},
		"slow, then failing":            {[]resolver{slow, failing}, 0, slow.delay},
		"only the slow one knows it":    {[]resolver{slow, unknown, unknown}, 0, slow.delay},
		"silent, then good":             {[]resolver{silent, good}, 1, 2 * second},
		"two silent, then good":         {[]resolver{silent, silent, good}, 2, 4 * second},
		"silent, then no such name":     {[]resolver{silent, unknown, good}, 1, beforeDockerGivesUp},
		"down, then no such name":       {[]resolver{down, unknown}, 1, 0},
		"failing, refusing, then good":  {[]resolver{failing, refusing, good}, 2, 0},
		"the only reply is the refusal": {[]resolver{refusing, down}, 0, 0},
		"all silent":                    {[]resolver{silent, silent}, none, 10 * second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var positions []string
			for i := range c.resolvers {
				positions = append(positions, strconv.Itoa(i))
			}

			start := time.Now()
			reply := queryInOrder(t.Context(), positions, func(ctx context.Context, position string) resolverReply {
				i, _ := strconv.Atoi(position)
				delayed, cancel := context.WithTimeout(ctx, c.resolvers[i].delay)
				defer cancel()
				<-delayed.Done()
				if ctx.Err() != nil || c.resolvers[i].rcode == none {
					return nil
				}
				return packCompressed(&dns.Msg{MsgHdr: dns.MsgHdr{Id: uint16(i), Rcode: c.resolvers[i].rcode}})
			})

			from := none
			if reply != nil {
				from = int(reply[1])
			}
			if from != c.from || time.Since(start) != c.after {
				t.Errorf("%s: reply of resolver %d after %s, want %d after %s",
					name, from, time.Since(start), c.from, c.after)
			}
		})
	}
}
