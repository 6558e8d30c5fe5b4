package proxy

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"strings"
)

// A request has only one Authorization field, so a page that sends its own token cannot also send the
// password. The login cookie stands in for the password. It is a signature of the host.

// loginCookiePrefix differs from that of every sticky cookie.
const loginCookiePrefix = "orch_login="

// privateResponse keeps a shared cache from serving a response to clients that have no password.
const privateResponse = "Cache-Control: private\r\n"

// checkLogin admits a request that has the login cookie or a password, and removes the cookie from h.
func (rs *requestState) checkLogin(ctx context.Context, client clientKey, h headerEditor) error {
	mac := hmac.New(sha256.New, rs.service.LoginKey)
	mac.Write(appendNormalizedHost(nil, rs.host))
	cookie := loginCookiePrefix + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))

	valid := false
	// There may be several, because another host of the domain can set a cookie of the same name.
	others := slices.DeleteFunc(strings.Split(h.get("Cookie"), ";"), func(pair string) bool {
		pair = strings.TrimSpace(pair)
		valid = valid || hmac.Equal([]byte(pair), []byte(cookie))
		return pair == "" || strings.HasPrefix(pair, loginCookiePrefix)
	})
	h.Del("Cookie")
	if len(others) > 0 {
		h.Add("Cookie", strings.TrimSpace(strings.Join(others, ";")))
	}

	if valid {
		rs.loginFields = privateResponse
		return nil
	}

	if err := rs.service.auth.check(ctx, rs.proxy.hashing, client, h.get("Authorization")); err != nil {
		return err
	}

	if rs.secure {
		cookie += "; Secure"
	}
	rs.loginFields = "Set-Cookie: " + cookie + "; Path=/; HttpOnly; SameSite=Lax\r\n" + privateResponse
	return nil
}
