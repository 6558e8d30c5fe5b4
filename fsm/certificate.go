package fsm

import (
	"fmt"
	"slices"
	"strings"
)

// Certificate is what the cluster shows over TLS for some names. Its key is Names. It is a
// person's own, or the leader sees that an ACME server makes one, for one name each.
type Certificate struct {
	Names []string `json:"names"` // normalised, in order
	Own   bool     `json:"own,omitempty"`
	// Asked: somebody wants it whether or not a service has the name among its hosts.
	Asked bool   `json:"asked,omitempty"`
	Pair  Pair   `json:"pair,omitzero"` // zero while there is none yet
	Since int64  `json:"since"`         // stamp of the pair, or of the wish for one, ms
	By    string `json:"by,omitempty"`
	// Priority decides between own certificates that list the same name: the highest is served.
	// Among equals, which older releases stored, it is the one that expires last.
	Priority uint64 `json:"priority,omitempty" level:"12"`
	// Fallback is from the ACME server, and is served once the own certificate has expired.
	Fallback Pair `json:"fallback,omitzero" level:"12"`

	// What follows is of orders. Tries counts those that have begun since the last success.
	Tries   int    `json:"tries,omitempty"`
	TriedAt int64  `json:"tried_at,omitempty"` // stamp, ms
	RetryAt int64  `json:"retry_at,omitempty"` // stamp (ms) before which none begins; AtOnce
	Reason  string `json:"reason,omitempty"`   // why the last one has failed
	// Token and Answer are what port 80 says to the ACME server, as long as an order goes on.
	Token  string `json:"token,omitempty"`
	Answer string `json:"answer,omitempty"`
}

// Pair is a certificate with its key.
type Pair struct {
	Chain  []byte `json:"chain"` // DER, one after the other, that of the names first
	Key    string `json:"key"`   // PKCS #8, sealed; see agent/pki
	Issuer string `json:"issuer"`
	From   int64  `json:"from"`  // ms since the Unix epoch
	Until  int64  `json:"until"` // likewise
}

// MaxCertificates keeps the state below 10 MiB.
const MaxCertificates = 1000

// Covers says whether the certificate is for a host: its * stands for one label.
func (c Certificate) Covers(host string) bool {
	return slices.Contains(c.Names, host) || slices.Contains(c.Names, wildcardFor(host))
}

// wildcardFor is the name with * that covers a host; empty where none does.
func wildcardFor(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	if parent == "" {
		return ""
	}
	return "*." + parent
}

// NextOrder returns the stamp (ms) from which a certificate for c may be ordered. Only an order
// that a user asked for ignores a pause of the server.
func (a ACME) NextOrder(c Certificate) int64 {
	if c.RetryAt == AtOnce {
		return 0
	}
	return max(c.Due(), a.PausedUntil)
}

// AtOnce as RetryAt of a certificate has one ordered whatever there is.
const AtOnce = -1

// Due is the stamp (ms) from which on the next one may be ordered: when a third of its life is
// left, and not before RetryAt.
func (c Certificate) Due() int64 {
	if c.RetryAt == AtOnce {
		return 0
	}
	p := c.ACMEPair()
	return max(c.RetryAt, p.Until-(p.Until-p.From)/3)
}

// serviceHosts are the very names that services answer to.
func (s *State) serviceHosts() (names []string) {
	for _, sv := range s.Services {
		for _, host := range sv.Spec.Hosts {
			if !sv.Removing && !strings.HasPrefix(host, "*") && !numericRE.MatchString(host) {
				names = append(names, NormalHost(host))
			}
		}
	}
	return names
}

func findCertificate(list []Certificate, names []string) (int, bool) {
	return slices.BinarySearchFunc(list, names, func(c Certificate, names []string) int { return slices.Compare(c.Names, names) })
}

// Certificate returns the one for exactly these names.
func (s *State) Certificate(names ...string) (Certificate, bool) {
	i, ok := findCertificate(s.Certificates, names)
	if !ok {
		return Certificate{}, false
	}
	return s.Certificates[i], true
}

// ACME is the server that makes certificates, and the cluster's account there.
type ACME struct {
	Directory string `json:"directory"`       // URL; empty: none is asked
	Roots     []byte `json:"roots,omitempty"` // PEM, by which the server is known; empty: those of the machine
	Mail      string `json:"mail,omitempty"`  //
	Key       string `json:"key,omitempty"`   // of the account, PKCS #8, sealed
	Since     int64  `json:"since,omitempty"` // stamp, ms
	By        string `json:"by,omitempty"`
	// PausedUntil is the stamp (ms) before which the server has asked to get no orders.
	PausedUntil int64 `json:"paused_until,omitempty" level:"12"`
}

// editCertificate gives a copy-on-write row for these names, which is made where there is none.
func (d *draft) editCertificate(names []string) (*Certificate, error) {
	for i, name := range names {
		if NormalHost(name) != name || !ValidHost(name) || i > 0 && names[i-1] >= name {
			return nil, fmt.Errorf("%w: a certificate for %q", ErrOutOfRange, names)
		}
	}
	i, exists := findCertificate(d.Certificates, names)
	switch {
	case len(names) == 0 || len(names) > MaxHosts:
		return nil, fmt.Errorf("%w: a certificate for %d names; 1 to %d can be kept", ErrOutOfRange, len(names), MaxHosts)
	case exists:
		d.Certificates = slices.Clone(d.Certificates)
	case len(d.Certificates) >= MaxCertificates:
		return nil, fmt.Errorf("%w: there are %d certificates already: 'orchctl cert rm' removes one", ErrOutOfRange, MaxCertificates)
	default:
		d.Certificates = slices.Insert(slices.Clone(d.Certificates), i, Certificate{Names: names, Since: d.Stamp})
	}
	d.Changed = d.index
	return &d.Certificates[i], nil
}

func (p Pair) check() error {
	if len(p.Chain) == 0 || p.Key == "" || p.From >= p.Until {
		return fmt.Errorf("%w: a certificate without its key, or that never holds", ErrOutOfRange)
	}
	return nil
}

func (p Pair) equal(o Pair) bool {
	return slices.Equal(p.Chain, o.Chain) && p.Key == o.Key
}

// checkCertificates checks that they are sorted, and that only entries that can hold an order do.
func checkCertificates(s *State) error {
	for i, c := range s.Certificates {
		switch {
		case len(c.Names) == 0 || !slices.IsSorted(c.Names):
			return fmt.Errorf("certificate %d is for %q", i, c.Names)
		case i > 0 && slices.Compare(s.Certificates[i-1].Names, c.Names) >= 0:
			return fmt.Errorf("certificates: entry %d is not after entry %d", i, i-1)
		case c.Own && c.Pair.check() != nil, s.blocksOrders(c) && (c.Tries != 0 || c.Token != "" || c.Asked):
			return fmt.Errorf("the certificate for %q is somebody's own, and ordered", c.Names)
		case !c.Own && len(c.Names) != 1:
			return fmt.Errorf("one certificate is ordered for %q", c.Names)
		}
	}
	return nil
}
