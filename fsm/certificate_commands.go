package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// SetACME configures the ACME server. An empty directory disables ACME.
type SetACME struct {
	ACME ACME   `json:"acme,omitzero"`
	By   string `json:"by" level:"7"`
}

// PutCertificate stores a certificate that a user has uploaded.
type PutCertificate struct {
	Names []string `json:"names" level:"7"`
	Pair  KeyPair  `json:"pair"`
	By    string   `json:"by,omitempty"`
}

// RequestCertificate requests an immediate ACME order for a name, even if it has a certificate or a
// failed order is backing off.
type RequestCertificate struct {
	Name string `json:"name" level:"7"`
	By   string `json:"by,omitempty"`
}

// RemoveCertificate removes a certificate, or the request for one.
type RemoveCertificate struct {
	Names  []string `json:"names" level:"7"`
	Reason string   `json:"reason,omitempty"`
	By     string   `json:"by,omitempty"`
}

// BeginOrder records that the leader is ordering a certificate for a name, and the HTTP-01
// challenge response to serve. RetryAt is when the next order may start if this leader never
// finishes.
type BeginOrder struct {
	Name             string `json:"name" level:"7"`
	Tries            int    `json:"tries"`
	RetryAt          int64  `json:"retry_at,omitempty"`
	Token            string `json:"token,omitempty"`
	KeyAuthorization string `json:"answer,omitempty"`
}

// EndOrder records the result of an order: a certificate, or a reason and the time of the next
// attempt.
type EndOrder struct {
	Name    string  `json:"name" level:"7"`
	Pair    KeyPair `json:"pair,omitzero"`
	RetryAt int64   `json:"retry_at,omitempty"`
	Reason  string  `json:"reason,omitempty"`
	// PauseUntil is the timestamp (ms) before which no other name is ordered either.
	PauseUntil int64 `json:"pause_until,omitempty" level:"12"`
}

// Kind implements Command.
func (SetACME) Kind() Kind            { return KindSetACME }
func (PutCertificate) Kind() Kind     { return KindPutCertificate }
func (RequestCertificate) Kind() Kind { return KindRequestCertificate }
func (RemoveCertificate) Kind() Kind  { return KindRemoveCertificate }
func (BeginOrder) Kind() Kind         { return KindBeginOrder }
func (EndOrder) Kind() Kind           { return KindEndOrder }

func (a SetACME) author() string            { return a.By }
func (c PutCertificate) author() string     { return c.By }
func (c RequestCertificate) author() string { return c.By }
func (c RemoveCertificate) author() string  { return c.By }

func (a SetACME) apply(d *draft) (any, error) {
	next, old := a.ACME, d.ACME
	sameAccount := next.Key == old.Key && next.Mail == old.Mail && slices.Equal(next.Roots, old.Roots)
	switch {
	case next.Directory == old.Directory && (next.Directory == "" || sameAccount):
		return nil, nil
	case next.Directory == "":
		d.ACME = ACME{}
		d.addEvent("acme", "", 0, "", "no server is asked for certificates any more")
		return nil, nil
	case next.Key == "":
		return nil, fmt.Errorf("%w: the account at %s has no key", ErrOutOfRange, next.Directory)
	}

	if err := d.CheckHTTPSPort(); err != nil {
		return nil, err
	}

	next.Since, next.By = d.Stamp, truncate(a.By)
	d.ACME = next
	d.Certificates = slices.Clone(d.Certificates)
	for i := range d.Certificates { // the new server may accept what the old one rejected
		d.Certificates[i].Tries, d.Certificates[i].RetryAt = 0, 0
	}

	d.addEvent("acme", "", 0, "", next.Directory+" is asked for certificates")
	return nil, nil
}

func (c PutCertificate) apply(d *draft) (any, error) {
	if err := c.Pair.check(); err != nil {
		return nil, err
	}
	if old, ok := d.Certificate(c.Names...); ok && old.Uploaded && old.Pair.equal(c.Pair) {
		return nil, d.preferCertificate(old)
	}
	if err := d.CheckHTTPSPort(); err != nil {
		return nil, err
	}
	x, err := d.editCertificate(c.Names)
	if err != nil {
		return nil, err
	}
	*x = Certificate{Names: c.Names, Uploaded: true, Pair: c.Pair, Since: d.Stamp, By: truncate(c.By), Priority: d.nextCertificatePriority()}
	d.addEvent("certificate", "", 0, "", describeCertificate(c.Names, c.Pair))
	return nil, nil
}

// preferCertificate makes a certificate that is uploaded again the latest upload for its names.
func (d *draft) preferCertificate(c Certificate) error {
	if d.AtLevel() < SafeDefaultsLevel || !d.hasLaterUpload(c) {
		return nil
	}

	x, err := d.editCertificate(c.Names)
	if err != nil {
		return err
	}

	x.Priority = d.nextCertificatePriority()
	d.addEvent("certificate", "", 0, "", describeCertificate(c.Names, c.Pair))
	return nil
}

func (c RequestCertificate) apply(d *draft) (any, error) {
	if strings.HasPrefix(c.Name, "*") && !d.DNS.Login.Covers(c.Name) {
		return nil, fmt.Errorf("%w: cannot order %s: wildcard certificates cannot be issued with the HTTP-01 challenge; run 'orchctl dns login' for its zone, or upload your own with 'orchctl cert put'",
			ErrOutOfRange, c.Name)
	}

	old, exists := d.Certificate(c.Name)
	switch {
	case exists && old.Uploaded && (d.blocksOrders(old) || d.Stamp < old.Pair.ExpiringAt()):
		return nil, fmt.Errorf("%w: %s has an uploaded certificate: remove it first with 'orchctl cert rm'", ErrExists, c.Name)
	case old.RetryAt == RetryNow:
		return nil, nil
	}

	x, err := d.editCertificate([]string{c.Name})
	if err != nil {
		return nil, err
	}

	x.By, x.RetryAt = truncate(c.By), RetryNow
	x.Requested = old.Requested || !slices.Contains(d.serviceHosts(), c.Name) // otherwise it is removed once no service has the name
	d.addEventAbout("certificate-asked", c.Name, "", c.Name)
	return nil, nil
}

func (c RemoveCertificate) apply(d *draft) (any, error) {
	i, exists := findCertificate(d.Certificates, c.Names)
	if !exists {
		return nil, nil
	}
	d.Certificates = slices.Delete(slices.Clone(d.Certificates), i, i+1)
	d.addEvent("certificate-removed", "", 0, "", strings.TrimSuffix(strings.Join(c.Names, ", ")+": "+c.Reason, ": "))
	return nil, nil
}

func (o BeginOrder) apply(d *draft) (any, error) {
	old, exists := d.Certificate(o.Name)
	if d.blocksOrders(old) {
		return nil, fmt.Errorf("%w: %s now has an uploaded certificate", ErrStale, o.Name)
	}

	sameAttempt := old.Tries == o.Tries && old.RetryAt == o.RetryAt
	sameChallenge := old.Token == o.Token && old.KeyAuthorization == o.KeyAuthorization
	if exists && sameAttempt && sameChallenge {
		return nil, nil
	}

	x, err := d.editCertificate([]string{o.Name})
	if err != nil {
		return nil, err
	}

	x.Tries = o.Tries
	x.RetryAt = o.RetryAt
	x.TriedAt = d.Stamp
	x.Token = o.Token
	x.KeyAuthorization = o.KeyAuthorization
	return nil, nil
}

func (o EndOrder) apply(d *draft) (any, error) {
	old, exists := d.Certificate(o.Name)
	if !exists || d.blocksOrders(old) {
		return nil, fmt.Errorf("%w: a certificate for %s is no longer needed", ErrStale, o.Name)
	}

	issued := o.Pair.check() == nil
	if issued && old.ACMEPair().equal(o.Pair) {
		return nil, nil
	}

	failureRecorded := old.Token == "" && old.RetryAt == o.RetryAt && old.Reason == truncate(o.Reason)
	if !issued && failureRecorded {
		return nil, nil
	}

	x, err := d.editCertificate([]string{o.Name})
	if err != nil {
		return nil, err
	}

	x.Token = ""
	x.KeyAuthorization = ""
	x.RetryAt = o.RetryAt
	x.Reason = truncate(o.Reason)
	if d.ACME.Directory != "" {
		d.ACME.PausedUntil = max(d.ACME.PausedUntil, o.PauseUntil)
	}

	if !issued {
		d.addEventAbout("certificate-failed", o.Name, "", o.Name+": "+o.Reason)
		return nil, nil
	}

	if x.Uploaded {
		x.Fallback, x.Tries = o.Pair, 0
	} else {
		x.Pair = o.Pair
		x.Since = d.Stamp
		x.Tries = 0
	}

	d.addEventAbout("certificate", o.Name, "", describeCertificate(x.Names, o.Pair))
	return nil, nil
}

// describeCertificate returns the event text for a new certificate.
func describeCertificate(names []string, p KeyPair) string {
	return fmt.Sprintf("%s: by %s, until %s", strings.Join(names, ", "), p.Issuer, time.UnixMilli(p.Until).UTC().Format(time.DateTime))
}
