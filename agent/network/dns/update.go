// Package dns provides a dynamic DNS client and a small DNS server. Name sets the addresses of a
// name on any server that accepts dynamic updates (RFC 2136) with a shared TSIG key, such as BIND,
// Knot and PowerDNS. GSS-TSIG, which Windows DNS uses, is not supported. Server is authoritative
// for one zone.
//
// An update is atomic, and fails if the name has changed since it was read, so concurrent writers
// cannot overwrite each other unnoticed. The package knows nothing about nodes.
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

// Name manages the A and AAAA records of a DNS name. It takes over all records of a type as soon as
// it is given one address of that type.
type Name struct {
	name, server string
	keyFile      string
}

const (
	// recordTTL is the TTL in seconds. Clients may keep using a lost node for this long.
	recordTTL = 10
	// queryTimeout limits one query and its response.
	queryTimeout = 3 * time.Second
)

// addressTypes are the record types that hold addresses.
var addressTypes = [...]uint16{dns.TypeA, dns.TypeAAAA}

// New returns a Name without contacting the server. The key file is read for every request, so
// replacing the key needs no restart.
func New(name, server, keyFile string) (*Name, error) {
	if _, ok := dns.IsDomainName(name); !ok || name == "" || dns.CountLabel(name) < 2 {
		return nil, fmt.Errorf("invalid DNS name %q: expected a name such as acts.example.com", name)
	}
	if _, _, err := net.SplitHostPort(server); err != nil {
		server = net.JoinHostPort(server, "53")
	}
	return &Name{name: dns.CanonicalName(name), server: server, keyFile: keyFile}, nil
}

// Published returns the name's current addresses according to the authoritative server.
func (n *Name) Published(ctx context.Context) ([]string, error) {
	var addrs []string
	for _, rrtype := range addressTypes {
		records, err := n.lookupRecords(ctx, rrtype)
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, sortedAddresses(records)...)
	}
	return addrs, nil
}

// rrsetChange holds the current and the desired records of one type.
type rrsetChange struct{ have, want []dns.RR }

// Publish sets the name's addresses to exactly addrs. If addrs has no address of a family, that
// family's records are kept, so that its clients can still resolve the name.
func (n *Name) Publish(ctx context.Context, addrs []string) (changed bool, err error) {
	var changes []rrsetChange
	for _, rrtype := range addressTypes {
		want, err := n.desiredRecords(addrs, rrtype)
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

// buildUpdate returns a single update message, which the server applies atomically.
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

// desiredRecords returns the records of one type for the given addresses, sorted by address.
func (n *Name) desiredRecords(addrs []string, rrtype uint16) (records []dns.RR, err error) {
	for _, text := range slices.Sorted(slices.Values(addrs)) {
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

func sortedAddresses(records []dns.RR) (addrs []string) {
	for _, r := range records {
		switch r := r.(type) {
		case *dns.A:
			addrs = append(addrs, r.A.String())
		case *dns.AAAA:
			addrs = append(addrs, r.AAAA.String())
		}
	}
	slices.Sort(addrs)
	return addrs
}

// lookupRecords returns the name's records of one type.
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
			return nil, fmt.Errorf("%s is a CNAME for %s: remove the CNAME, because a name cannot have both a CNAME and addresses",
				n.name, c.Target)
		}
		if rr.Header().Rrtype == rrtype {
			records = append(records, rr)
		}
	}
	return records, nil
}
