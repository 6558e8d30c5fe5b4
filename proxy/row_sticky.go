package proxy

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"time"
)

// stickyCookies holds the cookies of a service's rows. A cookie is a signature of the row's number,
// so it is the same on every node and for every generation, and cannot be made up.
type stickyCookies struct {
	name   string
	rows   map[string]*upstream // by cookie value
	values map[int]string       // by row number
}

// newStickyCookies returns nil if the service has no sticky sessions.
func newStickyCookies(s *service) *stickyCookies {
	if len(s.StickyKeys) == 0 {
		return nil
	}
	c := &stickyCookies{name: "orch-" + s.Name, rows: map[string]*upstream{}, values: map[int]string{}}
	for _, u := range s.rowsWithTurns() {
		for i, key := range s.StickyKeys {
			mac := hmac.New(sha256.New, key)
			fmt.Fprintf(mac, "%s/%d", s.Name, u.Number)
			value := base64.RawURLEncoding.EncodeToString(mac.Sum(nil)[:16])
			c.rows[value] = u
			if i == 0 {
				c.values[u.Number] = value
			}
		}
	}
	return c
}

// findCookie returns the value of the first cookie with the given name, or "".
func findCookie(cookies, name string) string {
	for cookies != "" {
		pair := cookies
		if end := strings.IndexAny(cookies, ";,"); end >= 0 { // another proxy may join Cookie fields by commas
			pair, cookies = cookies[:end], cookies[end+1:]
		} else {
			cookies = ""
		}
		if key, value, _ := strings.Cut(strings.TrimSpace(pair), "="); key == name {
			return value
		}
	}
	return ""
}

// stickyRow returns the row that the request's cookie names, unless it is draining or has failed. Being
// skipped is not enough, because one client that reloads a broken page would end all sessions of its row.
func (rs *requestState) stickyRow() *upstream {
	if rs.service.sticky == nil {
		return nil
	}
	u := rs.service.sticky.rows[rs.cookie]
	if u == nil || contains(rs.tried, u) {
		return nil
	}
	u.readmit(time.Now())
	if u.state.Load()&(stateDrained|stateEjected) != 0 || rs.service.balancer.hasFailedTrial(u) {
		return nil
	}
	return u
}

// appendStickyCookie appends the response fields that bind the client to the claimed row, unless it
// is bound to it already. The search for a static file on another build moves no client.
func (rs *requestState) appendStickyCookie(b []byte) []byte {
	c := rs.service.sticky
	value := c.values[rs.upstream.Number]
	if value == "" || value == rs.cookie || rs.retriedAsset {
		return b
	}
	b = append(append(b, "Set-Cookie: "...), c.name...)
	b = append(append(b, '='), value...)
	b = append(b, "; Path=/; HttpOnly"...)
	if rs.secure {
		// The cookie grants nothing, and a single sign-on that ends with a cross-site POST must reach
		// the container on which it began.
		b = append(b, "; Secure; SameSite=None"...)
	}
	return append(b, "\r\nCache-Control: private\r\n"...) // a shared cache would give all its clients one cookie
}
