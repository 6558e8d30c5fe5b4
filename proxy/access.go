package proxy

import (
	"bytes"
	"context"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"orch/proxy/http1"
)

var errNotAllowed = &localResponse{
	status: http.StatusForbidden, message: "this service does not accept requests from your address",
	limit: limitAllow, customPage: pageForbidden,
}

// setAccessRules prepares the service's restrictions. It keeps the request counts and verified
// passwords of old, which may be nil, if their settings are unchanged.
func (s *service) setAccessRules(old *service) {
	switch {
	case old != nil && old.RateLimit == s.RateLimit:
		s.limiter = old.limiter
	case s.RateLimit.Requests > 0:
		s.limiter = newRateLimiter(s.RateLimit)
	}
	switch {
	case old != nil && maps.Equal(old.BasicAuth, s.BasicAuth):
		s.auth = old.auth
	case len(s.BasicAuth) > 0:
		s.auth = newBasicAuth(s.Name, s.BasicAuth)
	}

	s.deniedAgents = newAgentParts(s.DenyAgents)
	hasLists := len(s.DenyAddresses)+len(s.DenyAgents)+len(s.Allow) > 0
	s.restricted = hasLists || s.limiter != nil || s.auth != nil
}

// admit applies the service's access rules and redirects, reads the sticky cookie, and counts the
// request for autoscaling. target is as the client sent it.
func (rs *requestState) admit(ctx context.Context, peer *peerInfo, h *http1.Header, target string) (err error) {
	s := rs.service
	if s.sticky != nil || len(s.LoginKey) > 0 {
		forwardedAsHTTPS := peer.isTrustedProxy() && http1.EqualFold(h.Get("X-Forwarded-Proto"), "https")
		rs.secure = peer.scheme == "https" || forwardedAsHTTPS
	}

	rs.inside = peer.inside
	rs.header = h
	rs.peer = peer
	if !rs.inside {
		rs.sender = senderOf(peer, h)
	}

	if rs.inside || !s.restricted {
		err = rs.matchRedirect(target)
	} else if err := rs.checkAccess(ctx, h, target); err != nil {
		return err // not counted, so that rejected clients cannot cause scaling
	}

	if rs.counts {
		s.turns.AddServed(1)
	}
	if s.Preview.Project != "" && err == nil && !rs.inside {
		err = rs.usePreview(h)
	}
	if s.sticky != nil {
		rs.cookie = findCookie(h.Get("Cookie"), s.sticky.name)
	}

	return err
}

// admitConnection applies the access rules to a connection from outside that the proxy does not read, and counts it.
func (c *clientConn) admitConnection(s *service) bool {
	p := c.proxy
	refusal := s.refusalOf(c.peer.addr, "")
	s.senders.add(time.Since(p.clients.start), requestSender{addr: c.peer.addr}, refusal != nil, 0)
	if refusal == nil {
		return true
	}

	p.metrics.countLimit(refusal.limit)
	p.recordRefusal(refusal, RecordedRequest{Service: s.Name, Method: methodTCP, Client: c.peer.addr})
	return false
}

// isAccessRule reports whether a limit is one of the rules that say which clients a service accepts.
func (l limitKind) isAccessRule() bool {
	return l == limitDeny || l == limitAllow || l == limitRate || l == limitAuth
}

// matchRedirect returns the service's redirect for a request that a route selected, or nil.
func (rs *requestState) matchRedirect(target string) error {
	if rs.listenerService != "" {
		return nil
	}
	return rs.service.matchRedirect(rs.host, rs.path, target)
}

// checkAccess checks the password last, so that guessing is rate limited and a redirect does not
// make a browser ask twice.
func (rs *requestState) checkAccess(ctx context.Context, h *http1.Header, target string) error {
	s, client := rs.service, rs.sender.addr
	if refusal := s.refusalOf(client, rs.sender.agent); refusal != nil {
		return refusal
	}

	if s.limiter != nil {
		if wait := s.limiter.take(clientKeyOf(client), rs.start.Sub(rs.proxy.clients.start)); wait > 0 {
			return tooManyRequests(wait)
		}
	}

	if err := rs.matchRedirect(target); err != nil || s.auth == nil {
		return err
	}
	if rs.method == http.MethodOptions && s.answersPreflight(h) {
		return errPreflight
	}

	defer rs.restartResponseDeadline() // the wait for a hash must not count against the row
	if len(s.LoginKey) > 0 {
		return rs.checkLogin(ctx, clientKeyOf(client), h)
	}

	return s.auth.check(ctx, rs.proxy.hashing, clientKeyOf(client), h.Get("Authorization"))
}

// answersPreflight reports whether an OPTIONS request is a CORS preflight that the service's headers
// answer. Browsers send it without a password. It is not forwarded, because many applications serve
// a page to any method.
func (s *service) answersPreflight(h *http1.Header) bool {
	return h.Get("Origin") != "" && h.Get("Access-Control-Request-Method") != "" && h.Get("Authorization") == "" &&
		slices.ContainsFunc(s.Headers, func(h Header) bool {
			return http1.EqualFold(h.Name, "access-control-allow-origin") && h.Value != ""
		})
}

func (s *service) allows(client netip.Addr) bool {
	client = client.WithZone("")
	return len(s.Allow) == 0 || slices.ContainsFunc(s.Allow, func(p netip.Prefix) bool { return p.Contains(client) })
}

// clientKey identifies a client: an IPv4 address, or the /64 that an IPv6 host can choose from.
type clientKey [16]byte

func clientKeyOf(addr netip.Addr) clientKey {
	k := clientKey(addr.As16())
	if !addr.Is4() {
		clear(k[8:])
	}
	return k
}

// deniedMessage does not tell a crawler what to change.
const deniedMessage = "this service does not accept your requests"

var (
	errDeniedAddress = &localResponse{
		status: http.StatusForbidden, message: deniedMessage, limit: limitDeny, customPage: pageForbidden,
	}
	errDeniedAgent = &localResponse{
		status: http.StatusForbidden, message: deniedMessage, limit: limitDeny, customPage: pageForbidden,
		reason: "the client's user agent is denied (deny.agents)",
	}
)

// refusalOf applies the rules about addresses and agents, and returns nil if they admit the client.
func (s *service) refusalOf(client netip.Addr, agent string) *localResponse {
	switch {
	case anyContains(s.DenyAddresses, client.WithZone("")):
		return errDeniedAddress
	case s.deniedAgents.match(agent):
		return errDeniedAgent
	case !s.allows(client):
		return errNotAllowed
	}
	return nil
}

// agentParts are parts of user agents, in lower case.
type agentParts [][]byte

func newAgentParts(entries []string) (parts agentParts) {
	for _, entry := range entries {
		parts = append(parts, []byte(strings.ToLower(entry)))
	}
	return parts
}

// match reports whether an agent contains one of the parts, with ASCII letters in any case.
func (parts agentParts) match(agent string) bool {
	if len(parts) == 0 {
		return false
	}

	lower := append(make([]byte, 0, 512), agent...) // on the stack, unless it is unusually long
	for i, c := range lower {
		if 'A' <= c && c <= 'Z' {
			lower[i] += 'a' - 'A'
		}
	}

	for _, part := range parts {
		if bytes.Contains(lower, part) {
			return true
		}
	}
	return false
}
