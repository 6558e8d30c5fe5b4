package proxy

import (
	"cmp"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Certificate is one that the proxy shows over TLS for some names.
type Certificate struct {
	Names []string // in lower case; in *.example.com the * stands for one label
	// Own: it goes before that in the files of the listener, which goes before all others.
	Own bool
	// Priority decides between certificates that list the same name and are valid: the highest is
	// served, and among equals the one that expires last.
	Priority uint64
	tls.Certificate
}

// Names are what a proxy has for TLS beside the files of its listeners. They are not changed
// once given.
type Names struct {
	Certificates []Certificate
	// Answers are those to the questions of ACME servers, by token (RFC 8555, 8.3).
	Answers map[string]string
}

// Redirects say who is sent from http to https.
type Redirects string

// The values of Redirects.
const (
	RedirectNames  Redirects = "auto"   // who asks for a name that Names has a certificate for
	RedirectAll    Redirects = "always" // or one that the files of the listener are for
	RedirectNobody Redirects = "off"
)

// acmeChallengePath is where ACME servers ask. Without an answer at hand the path is the service's.
const acmeChallengePath = "/.well-known/acme-challenge/"

// certStore are Names ready to be read by requests.
type certStore struct {
	own, issued map[string][]*Certificate // by name, the preferred one first
	challenges  map[string]string
}

func newCertStore(n *Names) *certStore {
	if n == nil {
		return nil
	}
	out := &certStore{own: map[string][]*Certificate{}, issued: map[string][]*Certificate{}, challenges: n.Answers}
	for i := range n.Certificates {
		c := &n.Certificates[i]
		in := out.issued
		if c.Own {
			in = out.own
		}
		for _, name := range c.Names {
			in[name] = append(in[name], c)
			slices.SortStableFunc(in[name], func(a, b *Certificate) int {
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

// findCertificate finds the certificate for a name: that of the very name, unless only the one for
// all beside it still holds.
func findCertificate(in map[string][]*Certificate, name []byte, now time.Time) *tls.Certificate {
	exact := firstValid(in[string(name)], now)
	if exact != nil && isValidAt(exact, now) {
		return exact
	}
	var buf [maxHostLen + 1]byte
	for i, c := range name {
		if c == '.' {
			if wildcard := firstValid(in[string(append(append(buf[:0], '*'), name[i:]...))], now); wildcard != nil && (exact == nil || isValidAt(wildcard, now)) {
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

// selectCertificate is what a client is shown that asks for a name; f may be nil, and so may be what
// is returned: then the client hears that the name is not known.
func (p *Proxy) selectCertificate(name string, f *certFiles) (*tls.Certificate, error) {
	var files *tls.Certificate
	if f != nil {
		var err error
		if files, err = f.get(); err != nil {
			return nil, err
		}
	}
	n := p.routing.Load().certs
	if n == nil {
		return files, nil
	}
	var buf [maxHostLen]byte
	host, now := appendNormalizedHost(buf[:0], name), time.Now()
	first := files
	for _, c := range [...]*tls.Certificate{findCertificate(n.own, host, now), certIfMatches(files, name), findCertificate(n.issued, host, now)} {
		if c != nil && isValidAt(c, now) {
			return c, nil
		}
		if first == nil {
			first = c
		}
	}
	return first, nil
}

// certIfMatches is c if it is for that name.
func certIfMatches(c *tls.Certificate, name string) *tls.Certificate {
	if c == nil || c.Leaf.VerifyHostname(name) != nil {
		return nil
	}
	return c
}

// registerTLSListener notes where TLS is spoken from now on, and has the listener show what the proxy has.
func (p *Proxy) registerTLSListener(l *tlsListener) {
	files := l.files
	l.config.GetCertificate = func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
		return p.selectCertificate(h.ServerName, files)
	}
	if tcp, ok := l.Addr().(*net.TCPAddr); ok {
		p.tlsEndpoint.Store(&tlsEndpoint{tcp.Port, files})
	}
}

// tlsEndpoint is a port with TLS, and the files of its certificate, or nil.
type tlsEndpoint struct {
	port  int
	files *certFiles
}

// challengeResponse is what an ACME server is told, or nil where it asks for nothing that is known here.
func (n *certStore) challengeResponse(path string) error {
	if n == nil || len(n.challenges) == 0 || !strings.HasPrefix(path, acmeChallengePath) {
		return nil
	}
	text, ok := n.challenges[path[len(acmeChallengePath):]]
	if !ok {
		return nil
	}
	return &localResponse{status: 200, text: text}
}

// httpsOrigin is the beginning of the URL by which a request over http is to come again; empty
// where it may stay. Nobody is sent away from what is asked by http alone.
func (p *Proxy) httpsOrigin(n *certStore, host, path string) string {
	at := p.tlsEndpoint.Load()
	if at == nil || p.cfg.Redirects == RedirectNobody || path == alivePath || strings.HasPrefix(path, acmeChallengePath) {
		return ""
	}
	var buf [maxHostLen]byte
	name, now := appendNormalizedHost(buf[:0], host), time.Now()
	if len(name) == 0 || !p.hasCertificateFor(n, at, name, now) {
		return ""
	}
	to := "https://" + string(name)
	if at.port != 443 {
		to += ":" + strconv.Itoa(at.port)
	}
	return to
}

// hasCertificateFor says whether a client that asks for a name gets a certificate that holds, and is to be
// sent there.
func (p *Proxy) hasCertificateFor(n *certStore, at *tlsEndpoint, name []byte, now time.Time) bool {
	if n != nil {
		for _, in := range [...]map[string][]*Certificate{n.own, n.issued} {
			if c := findCertificate(in, name, now); c != nil && isValidAt(c, now) {
				return true
			}
		}
	}
	if p.cfg.Redirects != RedirectAll || at.files == nil {
		return false
	}
	c, err := at.files.get()
	return err == nil && isValidAt(c, now) && certIfMatches(c, string(name)) != nil
}

// redirectResponse is the answer that sends a client to https with the same request.
func redirectResponse(to, target string) error {
	if !strings.HasPrefix(target, "/") {
		return nil // OPTIONS *
	}
	return &localResponse{status: 308, location: to + target}
}

// intercept is the answer to a request that no service gets, or nil.
func (c *clientConn) intercept() error {
	r := &c.w.req
	n := c.proxy.routing.Load().certs
	if n == nil && c.proxy.cfg.Redirects != RedirectAll {
		return nil
	}
	if a := n.challengeResponse(r.path); a != nil || c.peer.scheme == "https" {
		return a
	}
	to := c.proxy.httpsOrigin(n, unsafeString(r.host), r.path)
	if to == "" || r.forwardedAsHTTPS() {
		return nil
	}
	return redirectResponse(to, unsafeString(r.target))
}

// forwardedAsHTTPS says whether somebody before this node has ended TLS. Whoever says so is believed:
// who lies is not sent to https, and harms nobody else.
func (r *request) forwardedAsHTTPS() bool {
	for i := range r.fields {
		if f := &r.fields[i]; f.id == fieldForwardedProto && equalFold(f.value, "https") {
			return true
		}
	}
	return false
}

// intercept is client.aside over net/http.
func (x *httpExchange) intercept(r *http.Request, path string) error {
	n := x.proxy.routing.Load().certs
	if a := n.challengeResponse(path); a != nil || r.TLS != nil {
		return a
	}
	to := x.proxy.httpsOrigin(n, r.Host, path)
	if to == "" || strings.EqualFold(r.Header.Get("X-Forwarded-Proto"), "https") {
		return nil
	}
	return redirectResponse(to, r.URL.RequestURI())
}
