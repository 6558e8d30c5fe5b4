package dns

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// fromWildcard reports whether the server synthesized the answer from a wildcard record. Queries
// cannot detect this, but the prerequisites of an update ignore wildcards (RFC 2136, 1.1.3).
func (n *Name) fromWildcard(ctx context.Context, rrtype uint16, answer []dns.RR) (bool, error) {
	if len(answer) == 0 {
		return false, nil
	}
	zone, err := n.findZone(ctx)
	if err != nil || zone == n.name {
		return false, err
	}
	// Servers log updates, so send one only if a wildcard would give this answer.
	wildcard, err := n.exchange(ctx, new(dns.Msg).SetQuestion("*."+parentOf(n.name), rrtype))
	if err != nil || len(wildcard.Answer) == 0 || !slices.Equal(sortedAddresses(wildcard.Answer), sortedAddresses(answer)) {
		return false, err
	}
	probe := new(dns.Msg).SetUpdate(zone)
	probe.NameUsed([]dns.RR{&dns.ANY{Hdr: dns.RR_Header{Name: n.name}}})
	r, err := n.exchange(ctx, probe)
	return err == nil && r.Rcode == dns.RcodeNameError, err
}

// findZone returns the zone that contains the name. A CNAME answer carries the zone of its target
// or none at all, so in that case the parent is queried.
func (n *Name) findZone(ctx context.Context) (string, error) {
	for name := n.name; name != ""; name = parentOf(name) {
		r, err := n.exchange(ctx, new(dns.Msg).SetQuestion(name, dns.TypeSOA))
		if err != nil {
			return "", err
		}
		if len(r.Answer) > 0 && r.Answer[0].Header().Rrtype == dns.TypeCNAME {
			continue
		}
		for _, rr := range slices.Concat(r.Answer, r.Ns) {
			if soa, ok := rr.(*dns.SOA); ok {
				return dns.CanonicalName(soa.Hdr.Name), nil
			}
		}
		break
	}
	return "", errors.New("the server returned no zone for " + n.name)
}

func parentOf(name string) string {
	_, parent, _ := strings.Cut(name, ".")
	return parent
}
