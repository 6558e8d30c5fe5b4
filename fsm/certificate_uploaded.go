package fsm

import (
	"cmp"
	"slices"
	"time"
)

// certificatePriorityLevel is the level from which the most recently uploaded certificate is
// served, an uploaded certificate can have an ACME fallback, and orders can be paused.
const certificatePriorityLevel = 12

// maxExpiryMargin is how long before its expiry a long-lived certificate counts as expiring.
const maxExpiryMargin = 15 * 24 * time.Hour

// ExpiringAt returns the time (ms) from which a certificate counts as about to expire.
func (p KeyPair) ExpiringAt() int64 {
	return p.Until - min(maxExpiryMargin.Milliseconds(), (p.Until-p.From)/4)
}

// ACMEPair returns the certificate that the ACME server issued for this entry, if any.
func (c Certificate) ACMEPair() KeyPair {
	if c.Uploaded {
		return c.Fallback
	}
	return c.Pair
}

// ACMENames returns the sorted names that need an ACME certificate at now (ms): the hosts of
// services and the names that users ordered, except those with an uploaded certificate that is not
// about to expire. A new host also needs none while a wildcard from the ACME server covers it.
func (s *State) ACMENames(now int64) []string {
	names, covered := s.serviceHosts(), map[string]bool{}
	for _, c := range s.Certificates {
		if c.Requested {
			names = append(names, c.Names...)
		}
		if s.replacesOrders(c, now) {
			for _, name := range c.Names {
				covered[name] = true
			}
		}
	}

	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		if covered[name] || covered[wildcardFor(name)] {
			return true
		}
		_, known := s.Certificate(name)
		wildcard, issued := s.Certificate(wildcardFor(name))
		return !known && issued && now < wildcard.Pair.ExpiringAt()
	})
}

// replacesOrders reports whether c is an uploaded certificate whose names are not ordered at now (ms).
func (s *State) replacesOrders(c Certificate, now int64) bool {
	if !c.Uploaded {
		return false
	}
	if now < c.Pair.ExpiringAt() {
		return true
	}
	isForOneHost := len(c.Names) == 1 && c.Names[0][0] != '*'
	return isForOneHost && s.blocksOrders(c)
}

// blocksOrders reports whether an entry cannot hold the state of an order. An uploaded certificate
// for a single name has the same key as the order for that name, and older releases keep only one.
func (s *State) blocksOrders(c Certificate) bool {
	return c.Uploaded && s.AtLevel() < certificatePriorityLevel
}

// PreferredCertificate returns the uploaded certificate that is served among those that list name
// and have not expired at now (ms). The proxy makes the same choice for each handshake.
func (s *State) PreferredCertificate(name string, now int64) (best Certificate, found bool) {
	for _, c := range s.Certificates {
		if !c.Uploaded || c.Pair.Until <= now || !slices.Contains(c.Names, name) {
			continue
		}
		if !found || cmp.Or(cmp.Compare(c.Priority, best.Priority), cmp.Compare(c.Pair.Until, best.Pair.Until)) > 0 {
			best, found = c, true
		}
	}
	return best, found
}

// hasLaterUpload reports whether another uploaded certificate lists a name of c, and does not rank below c.
func (s *State) hasLaterUpload(c Certificate) bool {
	isListed := func(name string) bool { return slices.Contains(c.Names, name) }
	return slices.ContainsFunc(s.Certificates, func(other Certificate) bool {
		isRival := other.Uploaded && !slices.Equal(other.Names, c.Names) && slices.ContainsFunc(other.Names, isListed)
		return isRival && other.Priority >= c.Priority
	})
}

// nextCertificatePriority returns the priority of a newly uploaded certificate.
func (s *State) nextCertificatePriority() (next uint64) {
	if s.AtLevel() < certificatePriorityLevel {
		return 0
	}
	for _, c := range s.Certificates {
		next = max(next, c.Priority)
	}
	return next + 1
}
