package proxy

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/proxy/http1"
)

// Certificate is a TLS certificate that the proxy serves for some names.
type Certificate struct {
	Names []string // lower case; the * in *.example.com matches one label
	// Uploaded marks a certificate that a user uploaded. It takes precedence over the listener's
	// certificate files, which take precedence over all other certificates.
	Uploaded bool
	// Priority decides between certificates that list the same name and are valid: the highest is
	// served, and among equals the one that expires last.
	Priority uint64
	tls.Certificate
}

// TLSMaterial holds the certificates and ACME challenges that the proxy serves in addition to its
// listeners' certificate files. It must not be modified after it is passed to the proxy.
type TLSMaterial struct {
	Certificates []Certificate
	// KeyAuthorizations maps ACME HTTP-01 tokens to their key authorizations (RFC 8555, 8.3).
	KeyAuthorizations map[string]string
}

// RedirectMode selects when HTTP requests are redirected to HTTPS.
type RedirectMode string

// The redirect modes.
const (
	RedirectAuto   RedirectMode = "auto"   // for names that TLSMaterial has a certificate for
	RedirectAlways RedirectMode = "always" // also for names in the listener's certificate files
	RedirectOff    RedirectMode = "off"
)

// acmeChallengePath is the prefix of HTTP-01 challenges. Requests for unknown tokens go to the
// service.
const acmeChallengePath = "/.well-known/acme-challenge/"

// certStore is TLSMaterial indexed for lookups.
type certStore struct {
	own, issued map[string][]*Certificate // by name, the preferred one first
	challenges  map[string]string
}

func newCertStore(material *TLSMaterial) *certStore {
	if material == nil {
		return nil
	}

	out := &certStore{own: map[string][]*Certificate{}, issued: map[string][]*Certificate{}, challenges: material.KeyAuthorizations}
	for i := range material.Certificates {
		c := &material.Certificates[i]
		byName := out.issued
		if c.Uploaded {
			byName = out.own
		}

		for _, name := range c.Names {
			byName[name] = append(byName[name], c)
			slices.SortStableFunc(byName[name], func(a, b *Certificate) int {
				return cmp.Or(cmp.Compare(b.Priority, a.Priority), b.Leaf.NotAfter.Compare(a.Leaf.NotAfter))
			})
		}
	}

	return out
}

// firstValid returns the first candidate that is valid at now, or else the first, or nil.
func firstValid(candidates []*Certificate, now time.Time) *tls.Certificate {
	for _, c := range candidates {
		if isValidAt(&c.Certificate, now) {
			return &c.Certificate
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	return &candidates[0].Certificate
}

// findCertificate returns the certificate for a name. An exact match wins, unless only the wildcard
// certificate is still valid.
func findCertificate(byName map[string][]*Certificate, name []byte, now time.Time) *tls.Certificate {
	exact := firstValid(byName[string(name)], now)
	if exact != nil && isValidAt(exact, now) {
		return exact
	}
	var buf [maxHostLen + 1]byte
	for i, c := range name {
		if c == '.' {
			if wildcard := firstValid(byName[string(append(append(buf[:0], '*'), name[i:]...))], now); wildcard != nil &&
				(exact == nil || isValidAt(wildcard, now)) {
				return wildcard
			}
			break
		}
	}
	return exact
}

func isValidAt(c *tls.Certificate, now time.Time) bool {
	return now.Before(c.Leaf.NotAfter) && !now.Before(c.Leaf.NotBefore)
}

// selectCertificate returns the certificate to serve for an SNI name. f may be nil. If the result
// is nil, the client gets an unrecognized_name alert.
func (p *Proxy) selectCertificate(name string, f *certFiles) (*tls.Certificate, error) {
	var files *tls.Certificate
	if f != nil {
		var err error
		if files, err = f.get(); err != nil {
			return nil, err
		}
	}

	certs := p.routing.Load().certs
	if certs == nil {
		return files, nil
	}

	var buf [maxHostLen]byte
	host, now := appendNormalizedHost(buf[:0], name), time.Now()
	first := files
	for _, c := range [...]*tls.Certificate{
		findCertificate(certs.own, host, now), certIfMatches(files, name), findCertificate(certs.issued, host, now),
	} {
		if c != nil && isValidAt(c, now) {
			return c, nil
		}
		if first == nil {
			first = c
		}
	}

	return first, nil
}

// ServedCertificateFile returns the certificate from the listener's files if it is served for one of
// its names or addresses, and otherwise nil.
func (p *Proxy) ServedCertificateFile() *x509.Certificate {
	endpoint := p.tlsEndpoint.Load()
	if endpoint == nil || endpoint.files == nil {
		return nil
	}
	file, err := endpoint.files.get()
	if err != nil {
		return nil
	}

	isServedFor := func(name string) bool {
		c, _ := p.selectCertificate(name, endpoint.files)
		return c != nil && c.Leaf.Equal(file.Leaf)
	}
	if len(file.Leaf.IPAddresses) > 0 || slices.ContainsFunc(file.Leaf.DNSNames, isServedFor) {
		return file.Leaf
	}
	return nil
}

// certIfMatches returns c if it covers name, and otherwise nil.
func certIfMatches(c *tls.Certificate, name string) *tls.Certificate {
	if c == nil || c.Leaf.VerifyHostname(name) != nil {
		return nil
	}
	return c
}

// registerTLSListener makes l serve the proxy's certificates, and records its port for redirects.
func (p *Proxy) registerTLSListener(l *tlsListener) {
	files := l.files
	l.config.GetCertificate = func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
		return p.selectCertificate(h.ServerName, files)
	}
	if tcp, ok := l.Addr().(*net.TCPAddr); ok {
		p.tlsEndpoint.Store(&tlsEndpoint{port: tcp.Port, addr: unmapped(tcp.AddrPort()), files: files})
	}
}

// tlsEndpoint is a TLS port and its certificate files, which may be nil.
type tlsEndpoint struct {
	port  int
	addr  netip.AddrPort
	files *certFiles
}

// challengeResponse returns the response to an ACME challenge, or nil if path is not a known
// challenge.
func (s *certStore) challengeResponse(path string) error {
	if s == nil || len(s.challenges) == 0 || !strings.HasPrefix(path, acmeChallengePath) {
		return nil
	}
	text, ok := s.challenges[path[len(acmeChallengePath):]]
	if !ok {
		return nil
	}
	return &localResponse{status: 200, text: text}
}

// ServesTLS reports whether the proxy has a TLS listener.
func (p *Proxy) ServesTLS() bool { return p.tlsEndpoint.Load() != nil }

// ForgetTLSListener records that the caller has closed the TLS listener.
func (p *Proxy) ForgetTLSListener() { p.tlsEndpoint.Store(nil) }

// TLSAddr returns the address of the TLS listener, or the zero value if there is none.
func (p *Proxy) TLSAddr() (addr netip.AddrPort) {
	if endpoint := p.tlsEndpoint.Load(); endpoint != nil {
		addr = endpoint.addr
	}
	return addr
}

// httpsOrigin returns the origin to which an HTTP request should be redirected, or "" if it should
// not be. Liveness checks and ACME challenges are never redirected.
func (p *Proxy) httpsOrigin(certs *certStore, host, path string) string {
	endpoint := p.tlsEndpoint.Load()
	if endpoint == nil || p.cfg.Redirects == RedirectOff || path == alivePath || strings.HasPrefix(path, acmeChallengePath) {
		return ""
	}
	var buf [maxHostLen]byte
	name, now := appendNormalizedHost(buf[:0], host), time.Now()
	if len(name) == 0 || !p.hasCertificateFor(certs, endpoint, name, now) {
		return ""
	}
	origin := "https://" + string(name)
	if endpoint.port != 443 {
		origin += ":" + strconv.Itoa(endpoint.port)
	}
	return origin
}

// hasCertificateFor reports whether there is a valid certificate for name that warrants a redirect
// in the configured mode.
func (p *Proxy) hasCertificateFor(certs *certStore, endpoint *tlsEndpoint, name []byte, now time.Time) bool {
	if certs != nil {
		for _, byName := range [...]map[string][]*Certificate{certs.own, certs.issued} {
			if c := findCertificate(byName, name, now); c != nil && isValidAt(c, now) {
				return true
			}
		}
	}
	if p.cfg.Redirects != RedirectAlways || endpoint.files == nil {
		return false
	}
	c, err := endpoint.files.get()
	return err == nil && isValidAt(c, now) && certIfMatches(c, string(name)) != nil
}

// redirectResponse returns a redirect that repeats the request at origin.
func redirectResponse(origin, target string) error {
	if !strings.HasPrefix(target, "/") {
		return nil // OPTIONS *
	}
	return &localResponse{status: 308, location: origin + target}
}

// intercept returns the response to an ACME challenge or the redirect to HTTPS, or nil if the
// request should go to a service.
func (c *clientConn) intercept() error {
	r := &c.bufs.req
	certs := c.proxy.routing.Load().certs
	if certs == nil && c.proxy.cfg.Redirects != RedirectAlways {
		return nil
	}
	if resp := certs.challengeResponse(r.Path); resp != nil || c.peer.scheme == "https" {
		return resp
	}
	origin := c.proxy.httpsOrigin(certs, unsafeString(r.Host), r.Path)
	if origin == "" || r.forwardedAsHTTPS() {
		return nil
	}
	return redirectResponse(origin, unsafeString(r.Target))
}

// forwardedAsHTTPS reports whether a proxy in front terminated TLS. Any peer is believed, because a
// client that lies only loses its own redirect.
func (r *request) forwardedAsHTTPS() bool {
	for i := range r.Fields {
		if f := &r.Fields[i]; f.ID == http1.FieldForwardedProto && http1.EqualFold(f.Value, "https") {
			return true
		}
	}
	return false
}
