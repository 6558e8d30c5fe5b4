package acts

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"net/http"
	"strings"
	"time"
)

const (
	sessionCookie   = "acts_session"
	sessionLifetime = 30 * 24 * time.Hour
	// Limits on failed sign-ins within attemptWindow. The limit per address is higher because a
	// whole school may share one.
	maxAttemptsPerName    = 5
	maxAttemptsPerAddress = 50
	attemptWindow         = 5 * time.Minute
)

// hashKey returns the hash that the database stores instead of the key.
func hashKey(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// newSessionKey returns a key of 256 random bits.
func newSessionKey() string {
	b := make([]byte, 32)
	rand.Read(b) // never fails (crypto/rand)
	return base64.RawURLEncoding.EncodeToString(b)
}

// setSessionCookie sets the session cookie, or deletes it if key is empty.
func setSessionCookie(w http.ResponseWriter, r *http.Request, key string) {
	c := &http.Cookie{
		Name:     sessionCookie,
		Value:    key,
		Path:     "/",
		MaxAge:   int(sessionLifetime / time.Second),
		HttpOnly: true,
		SameSite: http.SameSiteLaxMode,
		Secure:   strings.HasPrefix(requestOrigin(r), "https:"),
	}
	if key == "" {
		c.MaxAge = -1
	}
	http.SetCookie(w, c)
}

var sameOrigin = http.NewCrossOriginProtection()

// isCrossOrigin reports whether r is a state-changing browser request from another site's page.
func (s *Service) isCrossOrigin(r *http.Request) bool {
	from := r.Header.Get("Origin")
	if r.Header.Get("Sec-Fetch-Site") == "" && from != "" && (from == requestOrigin(r) || from == s.origin) { // behind a proxy that rewrites Host
		return false
	}
	return sameOrigin.Check(r) != nil
}

// sessionKey returns the request's session key. It returns "" if there is none, or if the request
// is cross-origin.
func (s *Service) sessionKey(r *http.Request) string {
	c, err := r.Cookie(sessionCookie)
	if err != nil || s.isCrossOrigin(r) {
		return ""
	}
	return c.Value
}

// currentUser returns the signed-in user, or "" if there is none.
func (s *Service) currentUser(r *http.Request) (string, error) {
	key := s.sessionKey(r)
	if key == "" {
		return "", nil
	}
	return s.users.sessionUser(r.Context(), key)
}

// optionalUser is like currentUser but ignores errors, so that a failed session lookup does not
// prevent reading.
func (s *Service) optionalUser(r *http.Request) string {
	name, err := s.currentUser(r)
	if err != nil {
		return ""
	}
	return name
}

func (s *Service) getSession(w http.ResponseWriter, r *http.Request) {
	name, err := s.currentUser(r)
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	writeJSON(w, http.StatusOK, struct {
		Username   string `json:"username,omitempty"`
		Accounts   bool   `json:"accounts"`
		NeedsHTTPS bool   `json:"needsHttps,omitempty"` // the page then sends no password
	}{name, s.accounts, s.needsHTTPS(r)})
}

func (s *Service) signIn(w http.ResponseWriter, r *http.Request) {
	body, release, err := s.readBody(w, r)
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	defer release()

	u, err := parseUser(body)
	if err == nil && s.isCrossOrigin(r) {
		err = newRequestError(http.StatusForbidden, "Origin: %.80q is a different site; sign in on this site's own page",
			r.Header.Get("Origin"))
	}
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	if remote, ok := s.users.(*remoteUsers); ok {
		remote.forwardSessionRequest(w, r, "", body)
		return
	}

	key := newSessionKey()
	err = s.attemptSignIn(r, u, key)
	switch {
	case errors.Is(err, errBadCredentials):
		writeError(w, http.StatusForbidden, "username, password: incorrect username or password")
	case err != nil:
		s.handleError(w, r, err)
	default:
		setSessionCookie(w, r, key)
		writeEmptyJSON(w, http.StatusCreated)
	}
}

// attemptSignIn checks the credentials and starts a session with the given key.
func (s *Service) attemptSignIn(r *http.Request, u user, key string) error {
	name, err := s.store.resolveName(r.Context(), usersTable, u.Username)
	if err != nil {
		return err
	}

	return s.withPassword(r, user{name, u.Password}, func(a signInAttempt) (time.Duration, error) {
		a.session = hashKey(key)
		a.until = a.at.Add(sessionLifetime)
		return s.store.signIn(r.Context(), a)
	})
}

// signInLimit returns the limit on failed sign-ins with a name.
func signInLimit(username string) attemptLimit {
	return attemptLimit{hashKey("name " + username), maxAttemptsPerName, attemptWindow}
}

// startSession signs in a newly created user. The sign-up succeeds even if this fails.
func (s *Service) startSession(w http.ResponseWriter, r *http.Request, username string) {
	if s.isCrossOrigin(r) {
		return
	}
	key, now := newSessionKey(), time.Now()
	if err := s.store.addSession(r.Context(), hashKey(key), username, now, now.Add(sessionLifetime)); err != nil {
		s.log.Error("failed to start a session after sign-up", "reason", err)
		return
	}
	setSessionCookie(w, r, key)
}

func (s *Service) signOut(w http.ResponseWriter, r *http.Request) {
	key := s.sessionKey(r)
	if key == "" {
		writeEmptyJSON(w, http.StatusOK)
		return
	}
	if remote, ok := s.users.(*remoteUsers); ok {
		remote.forwardSessionRequest(w, r, key, nil)
		return
	}
	if err := s.store.removeSession(r.Context(), hashKey(key)); err != nil {
		s.handleError(w, r, err)
		return
	}
	setSessionCookie(w, r, "")
	writeEmptyJSON(w, http.StatusOK)
}
