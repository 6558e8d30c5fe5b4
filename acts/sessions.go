package acts

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"math"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	sessionCookie = "acts_session"
	sessionLasts  = 30 * 24 * time.Hour
	// A name may be tried nameTries times within tryWindow, and from an address, behind
	// which a whole school may be, addressTries.
	nameTries    = 5
	addressTries = 50
	tryWindow    = 5 * time.Minute
)

// hashOf a key is what the database has of it.
func hashOf(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// newSession is a key of 256 random bits.
func newSession() string {
	b := make([]byte, 32)
	rand.Read(b) // never fails (crypto/rand)
	return base64.RawURLEncoding.EncodeToString(b)
}

// setSession gives a browser its key, or takes it away where that is empty.
func setSession(w http.ResponseWriter, r *http.Request, key string) {
	c := &http.Cookie{Name: sessionCookie, Value: key, Path: "/", MaxAge: int(sessionLasts / time.Second), HttpOnly: true, SameSite: http.SameSiteLaxMode, Secure: strings.HasPrefix(originOf(r), "https:")}
	if key == "" {
		c.MaxAge = -1
	}
	http.SetCookie(w, c)
}

var sameOrigin = http.NewCrossOriginProtection()

// foreign says whether the page of another site has a browser change something here.
func (s *Service) foreign(r *http.Request) bool {
	from := r.Header.Get("Origin")
	if r.Header.Get("Sec-Fetch-Site") == "" && from != "" && (from == originOf(r) || from == s.origin) { // behind a proxy that does not pass Host on
		return false
	}
	return sameOrigin.Check(r) != nil
}

// keyOf the session that a request is of; empty where there is none, or where it is not
// meant.
func (s *Service) keyOf(r *http.Request) string {
	c, err := r.Cookie(sessionCookie)
	if err != nil || s.foreign(r) {
		return ""
	}
	return c.Value
}

// viewer is who is signed in; empty for nobody.
func (s *Service) viewer(r *http.Request) (string, error) {
	key := s.keyOf(r)
	if key == "" {
		return "", nil
	}
	return s.people.signedIn(r.Context(), key)
}

// reader is who reads, as far as that can be told: nobody is kept from reading for it.
func (s *Service) reader(r *http.Request) string {
	name, err := s.viewer(r)
	if err != nil {
		return ""
	}
	return name
}

func (s *Service) whoIsIn(w http.ResponseWriter, r *http.Request) {
	name, err := s.viewer(r)
	if err != nil {
		s.refused(w, r, err)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	answer(w, http.StatusOK, struct {
		Username string `json:"username,omitempty"`
		Accounts bool   `json:"accounts"`
	}{name, s.owned})
}

func (s *Service) signIn(w http.ResponseWriter, r *http.Request) {
	body, release, err := s.receive(w, r)
	if err != nil {
		s.refused(w, r, err)
		return
	}
	defer release()
	u, err := parseUser(body)
	if err == nil && s.foreign(r) {
		err = refuse(http.StatusForbidden, "Origin: %.80q is another site; sign in on the page of this one", r.Header.Get("Origin"))
	}
	if err != nil {
		s.refused(w, r, err)
		return
	}
	if elsewhere, ok := s.people.(*remote); ok {
		elsewhere.pass(w, r, "", body)
		return
	}
	key := newSession()
	wait, err := s.tried(r, u, key)
	switch {
	case errors.Is(err, errWrong):
		fail(w, http.StatusForbidden, "username, password: incorrect username or password")
	case err != nil:
		s.refused(w, r, err)
	case wait > 0:
		seconds := int(math.Ceil(wait.Seconds()))
		w.Header().Set("Retry-After", strconv.Itoa(seconds))
		fail(w, http.StatusTooManyRequests, "username: too many sign-ins have failed; try again in %d seconds", seconds)
	default:
		setSession(w, r, key)
		empty(w, http.StatusCreated)
	}
}

// tried is an attempt to begin a session with that key.
func (s *Service) tried(r *http.Request, u user, key string) (wait time.Duration, err error) {
	name, err := s.store.called(r.Context(), ofUsers, u.Username)
	if err != nil {
		return 0, err
	}
	limits := []limit{{hashOf("name " + name), nameTries, tryWindow}}
	if !s.usersAlone { // else the address is that of the acts service, for everybody
		limits = append(limits, limit{hashOf("address " + addressOf(r)), addressTries, tryWindow})
	}
	now := time.Now()
	return s.store.signIn(r.Context(), attempt{username: name, password: u.Password, limits: limits, session: hashOf(key), at: now, until: now.Add(sessionLasts)})
}

// addressOf a client, as the proxies before this service tell it. One that is lied to has
// the limit of names still.
func addressOf(r *http.Request) string {
	if said := r.Header.Get("X-Forwarded-For"); said != "" {
		return said
	}
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	return host
}

// begin signs a new user in. Who signs up has a user either way.
func (s *Service) begin(w http.ResponseWriter, r *http.Request, username string) {
	if s.foreign(r) {
		return
	}
	key, now := newSession(), time.Now()
	if err := s.store.addSession(r.Context(), hashOf(key), username, now, now.Add(sessionLasts)); err != nil {
		s.log.Error("signed up and not signed in", "reason", err)
		return
	}
	setSession(w, r, key)
}

func (s *Service) signOut(w http.ResponseWriter, r *http.Request) {
	key := s.keyOf(r)
	if key == "" {
		empty(w, http.StatusOK)
		return
	}
	if elsewhere, ok := s.people.(*remote); ok {
		elsewhere.pass(w, r, key, nil)
		return
	}
	if err := s.store.removeSession(r.Context(), hashOf(key)); err != nil {
		s.refused(w, r, err)
		return
	}
	setSession(w, r, "")
	empty(w, http.StatusOK)
}
