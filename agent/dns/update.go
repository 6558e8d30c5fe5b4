// Package dns speaks DNS. A Name means the addresses that it is told, on any server that takes
// dynamic updates (RFC 2136) with a shared TSIG key, such as BIND, Knot and PowerDNS. GSS-TSIG,
// which Windows DNS uses, is not supported. A Server answers for a zone of its own.
//
// It promises that a change is whole or not made, and not made where the name has changed
// since it was read, so that of two writers one sees the other's work. It knows no nodes.
package dns

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/miekg/dns"
)

// Name is one whose addresses are ours alone: A and AAAA, each of them as soon as it is told
// one of its kind.
type Name struct {
	name, server string
	keyFile      string
}

const (
	// recordTTL is how long resolvers keep an address, in seconds: so much longer do clients go to a
	// node that is lost.
	recordTTL = 10
	// queryTimeout bounds one question and its answer.
	queryTimeout = 3 * time.Second
)

// addressTypes of records that addresses are in.
var addressTypes = [...]uint16{dns.TypeA, dns.TypeAAAA}

// New asks nobody yet. The key is read each time, so that a new one needs no restart.
func New(name, server, keyFile string) (*Name, error) {
	if _, ok := dns.IsDomainName(name); !ok || name == "" || dns.CountLabel(name) < 2 {
		return nil, fmt.Errorf("%q is no name of a zone: write it as acts.example.com", name)
	}
	if _, _, err := net.SplitHostPort(server); err != nil {
		server = net.JoinHostPort(server, "53")
	}
	return &Name{name: dns.CanonicalName(name), server: server, keyFile: keyFile}, nil
}

// CheckKey says what is wrong with the file of a key.
func CheckKey(file string) error {
	_, err := readKey(file)
	return err
}

// Points returns the addresses that the name has now, by the server that keeps the zone.
func (n *Name) Points(ctx context.Context) ([]string, error) {
	var all []string
	for _, rrtype := range addressTypes {
		records, err := n.lookupRecords(ctx, rrtype)
		if err != nil {
			return nil, err
		}
		all = append(all, sortedAddresses(records)...)
	}
	return all, nil
}

// rrsetChange is one kind of record, as it was read and as it shall be.
type rrsetChange struct{ have, want []dns.RR }

// Point has the name mean these addresses and no others. A kind of which there is none stays as
// it is, so that nobody who has only that is left without.
func (n *Name) Point(ctx context.Context, to []string) (changed bool, err error) {
	var changes []rrsetChange
	for _, rrtype := range addressTypes {
		want, err := n.desiredRecords(to, rrtype)
		if err != nil {
			return false, err
		}
		have, err := n.lookupRecords(ctx, rrtype)
		if err != nil {
			return false, err
		}
		if len(want) > 0 && !slices.Equal(sortedAddresses(have), sortedAddresses(want)) {
			changes = append(changes, rrsetChange{have, want})
		}
	}
	if len(changes) == 0 {
		return false, nil
	}
	zone, err := n.findZone(ctx)
	if err != nil {
		return false, err
	}
	_, err = n.exchange(ctx, n.buildUpdate(zone, changes))
	return err == nil, err
}

// buildUpdate is one message, which the server does as a whole or not at all.
func (n *Name) buildUpdate(zone string, changes []rrsetChange) *dns.Msg {
	m := new(dns.Msg).SetUpdate(zone)
	for _, c := range changes {
		rrset := []dns.RR{&dns.ANY{Hdr: dns.RR_Header{Name: n.name, Rrtype: c.want[0].Header().Rrtype}}}
		if len(c.have) == 0 {
			m.RRsetNotUsed(rrset)
		}
		m.Used(c.have)
		m.RemoveRRset(rrset)
		m.Insert(c.want)
	}
	return m
}

// desiredRecords are the records of one kind, in the order of their addresses.
func (n *Name) desiredRecords(to []string, rrtype uint16) (records []dns.RR, err error) {
	for _, text := range slices.Sorted(slices.Values(to)) {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return nil, err
		}
		header := dns.RR_Header{Name: n.name, Rrtype: rrtype, Ttl: recordTTL}
		switch {
		case rrtype == dns.TypeA && a.Is4():
			records = append(records, &dns.A{Hdr: header, A: a.AsSlice()})
		case rrtype == dns.TypeAAAA && a.Is6():
			records = append(records, &dns.AAAA{Hdr: header, AAAA: a.AsSlice()})
		}
	}
	return records, nil
}

func sortedAddresses(records []dns.RR) (all []string) {
	for _, r := range records {
		switch r := r.(type) {
		case *dns.A:
			all = append(all, r.A.String())
		case *dns.AAAA:
			all = append(all, r.AAAA.String())
		}
	}
	slices.Sort(all)
	return all
}

// lookupRecords are those of one kind that the name has.
func (n *Name) lookupRecords(ctx context.Context, rrtype uint16) (records []dns.RR, err error) {
	r, err := n.exchange(ctx, new(dns.Msg).SetQuestion(n.name, rrtype))
	if err != nil {
		return nil, err
	}
	if synthesized, err := n.fromWildcard(ctx, rrtype, r.Answer); err != nil || synthesized {
		return nil, err
	}
	for _, rr := range r.Answer {
		if c, ok := rr.(*dns.CNAME); ok {
			return nil, fmt.Errorf("%s is another name for %s: remove that CNAME, for a name has it or addresses", n.name, c.Target)
		}
		if rr.Header().Rrtype == rrtype {
			records = append(records, rr)
		}
	}
	return records, nil
}
