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

// questions is where ACME servers ask. Without an answer at hand the path is the service's.
const questions = "/.well-known/acme-challenge/"

// shown are Names ready to be read by requests.
type shown struct {
	own, made map[string][]*Certificate // by name, the preferred one first
	answers   map[string]string
}

func newShown(n *Names) *shown {
	if n == nil {
		return nil
	}
	out := &shown{own: map[string][]*Certificate{}, made: map[string][]*Certificate{}, answers: n.Answers}
	for i := range n.Certificates {
		c := &n.Certificates[i]
		in := out.made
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
		if holds(&c.Certificate, now) {
			return &c.Certificate
		}
	}
	if len(candidates) == 0 {
		return nil
	}
	return &candidates[0].Certificate
}

// covering finds the certificate for a name: that of the very name, unless only the one for
// all beside it still holds.
func covering(in map[string][]*Certificate, name []byte, now time.Time) *tls.Certificate {
	exact := firstValid(in[string(name)], now)
	if exact != nil && holds(exact, now) {
		return exact
	}
	var room [longestName + 1]byte
	for i, c := range name {
		if c == '.' {
			if wide := firstValid(in[string(append(append(room[:0], '*'), name[i:]...))], now); wide != nil && (exact == nil || holds(wide, now)) {
				return wide
			}
			break
		}
	}
	return exact
}

func holds(c *tls.Certificate, now time.Time) bool {
	return now.Before(c.Leaf.NotAfter) && !now.Before(c.Leaf.NotBefore)
}

// certificate is what a client is shown that asks for a name; f may be nil, and so may be what
// is returned: then the client hears that the name is not known.
func (p *Proxy) certificate(name string, f *certificate) (*tls.Certificate, error) {
	var files *tls.Certificate
	if f != nil {
		var err error
		if files, err = f.get(); err != nil {
			return nil, err
		}
	}
	n := p.routing.Load().shown
	if n == nil {
		return files, nil
	}
	var room [longestName]byte
	host, now := plainHost(room[:0], name), time.Now()
	first := files
	for _, c := range [...]*tls.Certificate{covering(n.own, host, now), fitting(files, name), covering(n.made, host, now)} {
		if c != nil && holds(c, now) {
			return c, nil
		}
		if first == nil {
			first = c
		}
	}
	return first, nil
}

// fitting is c if it is for that name.
func fitting(c *tls.Certificate, name string) *tls.Certificate {
	if c == nil || c.Leaf.VerifyHostname(name) != nil {
		return nil
	}
	return c
}

// offer notes where TLS is spoken from now on, and has the listener show what the proxy has.
func (p *Proxy) offer(l *tlsListener) {
	files := l.files
	l.config.GetCertificate = func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
		return p.certificate(h.ServerName, files)
	}
	if tcp, ok := l.Addr().(*net.TCPAddr); ok {
		p.secure.Store(&offered{tcp.Port, files})
	}
}

// offered is a port with TLS, and the files of its certificate, or nil.
type offered struct {
	port  int
	files *certificate
}

// answer is what an ACME server is told, or nil where it asks for nothing that is known here.
func (n *shown) answer(path string) error {
	if n == nil || len(n.answers) == 0 || !strings.HasPrefix(path, questions) {
		return nil
	}
	text, ok := n.answers[path[len(questions):]]
	if !ok {
		return nil
	}
	return &refusal{status: 200, text: text}
}

// overTLS is the beginning of the URL by which a request over http is to come again; empty
// where it may stay. Nobody is sent away from what is asked by http alone.
func (p *Proxy) overTLS(n *shown, host, path string) string {
	at := p.secure.Load()
	if at == nil || p.cfg.Redirects == RedirectNobody || path == alive || strings.HasPrefix(path, questions) {
		return ""
	}
	var room [longestName]byte
	name, now := plainHost(room[:0], host), time.Now()
	if len(name) == 0 || !p.shows(n, at, name, now) {
		return ""
	}
	to := "https://" + string(name)
	if at.port != 443 {
		to += ":" + strconv.Itoa(at.port)
	}
	return to
}

// shows says whether a client that asks for a name gets a certificate that holds, and is to be
// sent there.
func (p *Proxy) shows(n *shown, at *offered, name []byte, now time.Time) bool {
	if n != nil {
		for _, in := range [...]map[string][]*Certificate{n.own, n.made} {
			if c := covering(in, name, now); c != nil && holds(c, now) {
				return true
			}
		}
	}
	if p.cfg.Redirects != RedirectAll || at.files == nil {
		return false
	}
	c, err := at.files.get()
	return err == nil && holds(c, now) && fitting(c, string(name)) != nil
}

// moved is the answer that sends a client to https with the same request.
func moved(to, target string) error {
	if !strings.HasPrefix(target, "/") {
		return nil // OPTIONS *
	}
	return &refusal{status: 308, location: to + target}
}

// aside is the answer to a request that no service gets, or nil.
func (c *client) aside() error {
	r := &c.w.req
	n := c.proxy.routing.Load().shown
	if n == nil && c.proxy.cfg.Redirects != RedirectAll {
		return nil
	}
	if a := n.answer(r.path); a != nil || c.origin.scheme == "https" {
		return a
	}
	to := c.proxy.overTLS(n, text(r.host), r.path)
	if to == "" || r.cameByTLS() {
		return nil
	}
	return moved(to, text(r.target))
}

// cameByTLS says whether somebody before this node has ended TLS. Whoever says so is believed:
// who lies is not sent to https, and harms nobody else.
func (r *request) cameByTLS() bool {
	for i := range r.fields {
		if f := &r.fields[i]; f.id == fieldForwardedProto && fold(f.value, "https") {
			return true
		}
	}
	return false
}

// aside is client.aside over net/http.
func (x *exchange) aside(r *http.Request, path string) error {
	n := x.proxy.routing.Load().shown
	if a := n.answer(path); a != nil || r.TLS != nil {
		return a
	}
	to := x.proxy.overTLS(n, r.Host, path)
	if to == "" || strings.EqualFold(r.Header.Get("X-Forwarded-Proto"), "https") {
		return nil
	}
	return moved(to, r.URL.RequestURI())
}
