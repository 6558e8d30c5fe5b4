package acts

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// With a separate users service, sessions are stored there too. That service checks and ends them,
// and deleting a user deletes the user's sessions.

// usersSessionsPath is where a users service exposes sessions to the acts service. It is under
// /api/v1/users so that a proxy that routes only that prefix reaches it too. It cannot collide with
// the path of a user.
const usersSessionsPath = "/api/v1/users/-/sessions"

// doSessionRequest sends a request to the sessions endpoint, with the session cookie if key is set.
func (u *remoteUsers) doSessionRequest(ctx context.Context, method, key string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, u.sessionsURL, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if key != "" {
		req.AddCookie(&http.Cookie{Name: sessionCookie, Value: key})
	}
	resp, err := u.http.Do(req)
	if err != nil {
		return nil, usersUnavailable(err)
	}
	return resp, nil
}

func (u *remoteUsers) sessionUser(ctx context.Context, key string) (string, error) {
	resp, err := u.doSessionRequest(ctx, http.MethodGet, key, nil)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var session struct{ Username string }
	switch {
	case resp.StatusCode == http.StatusNotFound: // a third-party users service has no sessions
		return "", nil
	case resp.StatusCode != http.StatusOK:
		return "", usersUnavailable(fmt.Errorf("%w: status %d", errInvalidUserList, resp.StatusCode))
	}
	err = json.NewDecoder(io.LimitReader(resp.Body, usersDrainLimit)).Decode(&session)
	if err != nil {
		return "", usersUnavailable(err)
	}
	return session.Username, nil
}

// forwardSessionRequest forwards a sign-in or sign-out to the users service.
func (u *remoteUsers) forwardSessionRequest(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	resp, err := u.doSessionRequest(r.Context(), r.Method, key, body)
	if err != nil {
		setRetryAfter(w)
		writeError(w, http.StatusServiceUnavailable, "%s", err)
		return
	}
	defer resp.Body.Close()

	if resp.StatusCode == http.StatusNotFound {
		writeError(w, http.StatusNotImplemented, "session: the users service does not support sessions; continue without signing in")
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
	io.Copy(w, io.LimitReader(resp.Body, usersDrainLimit)) // fails only if the client has disconnected
}
