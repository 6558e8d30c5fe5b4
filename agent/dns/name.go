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
	// ttl is how long resolvers keep an address, in seconds: so much longer do clients go to a
	// node that is lost.
	ttl = 10
	// askTimeout bounds one question and its answer.
	askTimeout = 3 * time.Second
)

// kinds of records that addresses are in.
var kinds = [...]uint16{dns.TypeA, dns.TypeAAAA}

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
	for _, kind := range kinds {
		records, err := n.records(ctx, kind)
		if err != nil {
			return nil, err
		}
		all = append(all, addresses(records)...)
	}
	return all, nil
}

// change is one kind of record, as it was read and as it shall be.
type change struct{ have, want []dns.RR }

// Point has the name mean these addresses and no others. A kind of which there is none stays as
// it is, so that nobody who has only that is left without.
func (n *Name) Point(ctx context.Context, to []string) (changed bool, err error) {
	var due []change
	for _, kind := range kinds {
		want, err := n.wanted(to, kind)
		if err != nil {
			return false, err
		}
		have, err := n.records(ctx, kind)
		if err != nil {
			return false, err
		}
		if len(want) > 0 && !slices.Equal(addresses(have), addresses(want)) {
			due = append(due, change{have, want})
		}
	}
	if len(due) == 0 {
		return false, nil
	}
	zone, err := n.zone(ctx)
	if err != nil {
		return false, err
	}
	_, err = n.exchange(ctx, n.update(zone, due))
	return err == nil, err
}

// update is one message, which the server does as a whole or not at all.
func (n *Name) update(zone string, due []change) *dns.Msg {
	m := new(dns.Msg).SetUpdate(zone)
	for _, c := range due {
		whole := []dns.RR{&dns.ANY{Hdr: dns.RR_Header{Name: n.name, Rrtype: c.want[0].Header().Rrtype}}}
		if len(c.have) == 0 {
			m.RRsetNotUsed(whole)
		}
		m.Used(c.have)
		m.RemoveRRset(whole)
		m.Insert(c.want)
	}
	return m
}

// wanted are the records of one kind, in the order of their addresses.
func (n *Name) wanted(to []string, kind uint16) (records []dns.RR, err error) {
	for _, text := range slices.Sorted(slices.Values(to)) {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return nil, err
		}
		header := dns.RR_Header{Name: n.name, Rrtype: kind, Ttl: ttl}
		switch {
		case kind == dns.TypeA && a.Is4():
			records = append(records, &dns.A{Hdr: header, A: a.AsSlice()})
		case kind == dns.TypeAAAA && a.Is6():
			records = append(records, &dns.AAAA{Hdr: header, AAAA: a.AsSlice()})
		}
	}
	return records, nil
}

func addresses(records []dns.RR) (all []string) {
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

// records are those of one kind that the name has.
func (n *Name) records(ctx context.Context, kind uint16) (own []dns.RR, err error) {
	r, err := n.exchange(ctx, new(dns.Msg).SetQuestion(n.name, kind))
	if err != nil {
		return nil, err
	}
	if synthesized, err := n.fromWildcard(ctx, kind, r.Answer); err != nil || synthesized {
		return nil, err
	}
	for _, rr := range r.Answer {
		if c, ok := rr.(*dns.CNAME); ok {
			return nil, fmt.Errorf("%s is another name for %s: remove that CNAME, for a name has it or addresses", n.name, c.Target)
		}
		if rr.Header().Rrtype == kind {
			own = append(own, rr)
		}
	}
	return own, nil
}
