package acts

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// Sessions are where the users are: their keys are checked and ended there, and so with the
// user.

// usersSessionsPath is where a users service has them for others. A proxy that has its routes by
// path, and knows no name but that of the list, leads there too; no user can be called so.
const usersSessionsPath = "/api/v1/users/-/sessions"

// doSessionRequest sends a request for them, with the key of one where there is any.
func (p *remoteUsers) doSessionRequest(ctx context.Context, method, key string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, p.sessionsURL, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if key != "" {
		req.AddCookie(&http.Cookie{Name: sessionCookie, Value: key})
	}
	resp, err := p.http.Do(req)
	if err != nil {
		return nil, usersUnavailable(err)
	}
	return resp, nil
}

func (p *remoteUsers) sessionUser(ctx context.Context, key string) (string, error) {
	resp, err := p.doSessionRequest(ctx, http.MethodGet, key, nil)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var who struct{ Username string }
	switch {
	case resp.StatusCode == http.StatusNotFound: // a users service of another make has none
		return "", nil
	case resp.StatusCode != http.StatusOK:
		return "", usersUnavailable(fmt.Errorf("%w: status %d", errInvalidUserList, resp.StatusCode))
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, usersDrainLimit)).Decode(&who)
	if err != nil {
		return "", usersUnavailable(err)
	}
	return who.Username, nil
}

// forwardSessionRequest has the users service answer a request that begins or ends a session.
func (p *remoteUsers) forwardSessionRequest(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	resp, err := p.doSessionRequest(r.Context(), r.Method, key, body)
	if err != nil {
		setRetryAfter(w)
		writeError(w, http.StatusServiceUnavailable, "%s", err)
		return
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		writeError(w, http.StatusNotImplemented, "session: the users service of this place has none; go on without")
		return
	}
	for _, c := range resp.Cookies() {
		if c.Name == sessionCookie {
			setSessionCookie(w, r, c.Value)
		}
	}
	for _, field := range []string{"Content-Type", "Retry-After"} {
		if v := resp.Header.Get(field); v != "" {
			w.Header().Set(field, v)
		}
	}
	w.WriteHeader(resp.StatusCode)
	io.Copy(w, io.LimitReader(resp.Body, usersDrainLimit)) // the client is gone where this fails
}
