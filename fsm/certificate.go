package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm/appspec"
)

// Certificate is a TLS certificate that the cluster serves, keyed by Names. A user has either
// uploaded it, or the leader orders it from an ACME server, one name per certificate.
type Certificate struct {
	Names    []string `json:"names"` // normalized and sorted
	Uploaded bool     `json:"own,omitempty"`
	// Requested is set if a user requested it, whether or not a service has the name among its hosts.
	Requested bool    `json:"asked,omitempty"`
	Pair      KeyPair `json:"pair,omitzero"` // zero until it is issued
	Since     int64   `json:"since"`         // timestamp of the pair or of the request, ms
	By        string  `json:"by,omitempty"`
	// Priority decides between uploaded certificates that list the same name: the highest is
	// served. Among equals, which older releases stored, the one that expires last is served.
	Priority uint64 `json:"priority,omitempty" level:"12"`
	// Fallback comes from the ACME server, and is served once the uploaded certificate has expired.
	Fallback KeyPair `json:"fallback,omitzero" level:"12"`

	// The remaining fields track orders. Tries counts the orders started since the last success.
	Tries   int    `json:"tries,omitempty"`
	TriedAt int64  `json:"tried_at,omitempty"` // timestamp, ms
	RetryAt int64  `json:"retry_at,omitempty"` // earliest time (ms) of the next order, or RetryNow
	Reason  string `json:"reason,omitempty"`   // why the last order failed
	// Token and KeyAuthorization are the HTTP-01 challenge and its response, while an order is in progress.
	Token            string `json:"token,omitempty"`
	KeyAuthorization string `json:"answer,omitempty"`
}

// KeyPair is a certificate chain with its private key.
type KeyPair struct {
	Chain  []byte `json:"chain"` // concatenated DER certificates, leaf first
	Key    string `json:"key"`   // PKCS #8, sealed; see agent/cluster/pki
	Issuer string `json:"issuer"`
	From   int64  `json:"from"`  // ms since the Unix epoch
	Until  int64  `json:"until"` // ms since the Unix epoch
}

// MaxCertificates keeps the state below 10 MiB.
const MaxCertificates = 1000

// Covers reports whether the certificate is valid for a host. A wildcard matches one label.
func (c Certificate) Covers(host string) bool {
	return slices.Contains(c.Names, host) || slices.Contains(c.Names, wildcardFor(host))
}

// wildcardFor returns the wildcard name that covers a host, or "" if there is none.
func wildcardFor(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	if parent == "" {
		return ""
	}
	return "*." + parent
}

// NextOrder returns the earliest time (ms) at which c may be ordered. Only an order requested by a
// user ignores the server's pause.
func (a ACME) NextOrder(c Certificate) int64 {
	if c.RetryAt == RetryNow {
		return 0
	}
	return max(c.Due(), a.PausedUntil)
}

// RetryNow, as a certificate's RetryAt, forces an immediate order.
const RetryNow = -1

// Due returns the earliest time (ms) of the next order: when a third of the certificate's lifetime
// is left, but not before RetryAt.
func (c Certificate) Due() int64 {
	if c.RetryAt == RetryNow {
		return 0
	}
	p := c.ACMEPair()
	return max(c.RetryAt, p.Until-(p.Until-p.From)/3)
}

// serviceHosts returns the hosts of all services, except IP addresses and the wildcards that ACME
// is not used for.
func (s *State) serviceHosts() (names []string) {
	for _, sv := range s.Services {
		for _, host := range sv.Spec.AllHosts() {
			if !sv.Removing && (!strings.HasPrefix(host, "*") || s.ordersWildcard(appspec.NormalHost(host))) && !appspec.EndsInNumber(host) {
				names = append(names, appspec.NormalHost(host))
			}
		}
	}
	return names
}

// ordersWildcard reports whether ACME is used for a wildcard. That lasts beyond a DNS logout, so
// that the renewal fails visibly.
func (s *State) ordersWildcard(name string) bool {
	c, _ := s.Certificate(name)
	return s.DNS.Login.Covers(name) || c.ACMEPair().Until > 0
}

func findCertificate(list []Certificate, names []string) (int, bool) {
	return slices.BinarySearchFunc(list, names, func(c Certificate, names []string) int { return slices.Compare(c.Names, names) })
}

// Certificate returns the certificate for exactly these names.
func (s *State) Certificate(names ...string) (Certificate, bool) {
	i, ok := findCertificate(s.Certificates, names)
	if !ok {
		return Certificate{}, false
	}
	return s.Certificates[i], true
}

// ACME describes the ACME server and the cluster's account on it.
type ACME struct {
	Directory string `json:"directory"`       // URL; empty if ACME is disabled
	Roots     []byte `json:"roots,omitempty"` // PEM roots that verify the server; empty for the system roots
	Mail      string `json:"mail,omitempty"`  // contact address
	Key       string `json:"key,omitempty"`   // account key, PKCS #8, sealed
	Since     int64  `json:"since,omitempty"` // timestamp, ms
	By        string `json:"by,omitempty"`
	// PausedUntil is the time (ms) before which the server has asked not to receive orders.
	PausedUntil int64 `json:"paused_until,omitempty" level:"12"`
}

// editCertificate returns a writable entry for these names, creating it if necessary.
func (d *draft) editCertificate(names []string) (*Certificate, error) {
	for i, name := range names {
		outOfOrder := i > 0 && names[i-1] >= name
		if appspec.NormalHost(name) != name || !appspec.ValidHost(name) || outOfOrder {
			return nil, fmt.Errorf("%w: invalid certificate names %q", ErrOutOfRange, names)
		}
	}

	i, exists := findCertificate(d.Certificates, names)
	switch {
	case len(names) == 0 || len(names) > appspec.MaxHosts:
		return nil, fmt.Errorf("%w: the certificate has %d names; expected 1 to %d", ErrOutOfRange, len(names), appspec.MaxHosts)
	case exists:
		d.Certificates = slices.Clone(d.Certificates)
	case len(d.Certificates) >= MaxCertificates:
		return nil, fmt.Errorf("%w: the limit of %d certificates is reached: remove one with 'orchctl cert rm'", ErrOutOfRange, MaxCertificates)
	default:
		d.Certificates = slices.Insert(slices.Clone(d.Certificates), i, Certificate{Names: names, Since: d.Stamp})
	}

	d.Changed = d.index
	return &d.Certificates[i], nil
}

func (p KeyPair) check() error {
	if len(p.Chain) == 0 || p.Key == "" || p.From >= p.Until {
		return fmt.Errorf("%w: the certificate has no key or an empty validity period", ErrOutOfRange)
	}
	return nil
}

func (p KeyPair) equal(o KeyPair) bool {
	return slices.Equal(p.Chain, o.Chain) && p.Key == o.Key
}

// checkCertificates checks that the certificates are sorted, and that only entries that can hold an
// order have one.
func checkCertificates(s *State) error {
	for i, c := range s.Certificates {
		switch {
		case len(c.Names) == 0 || !slices.IsSorted(c.Names):
			return fmt.Errorf("certificate %d has invalid names %q", i, c.Names)
		case i > 0 && slices.Compare(s.Certificates[i-1].Names, c.Names) >= 0:
			return fmt.Errorf("certificates: entry %d is not after entry %d", i, i-1)
		case c.Uploaded && c.Pair.check() != nil, s.blocksOrders(c) && (c.Tries != 0 || c.Token != "" || c.Requested):
			return fmt.Errorf("the uploaded certificate for %q is invalid or has an order", c.Names)
		case !c.Uploaded && len(c.Names) != 1:
			return fmt.Errorf("the ACME certificate for %q has more than one name", c.Names)
		}
	}
	return nil
}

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
	needOwn := s.hostsNeedingOwnOrder(now)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		if slices.Contains(needOwn, name) {
			return false
		}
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
