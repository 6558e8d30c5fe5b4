package acts

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// withPassword checks a user's password and passes the outcome to commit, which counts the attempt
// and acts on it. The check is slow, so it precedes commit's transaction. Concurrent guesses still
// cannot exceed the limits, because commit reveals the outcome only within them.
func (s *Service) withPassword(r *http.Request, u user, commit func(signInAttempt) (time.Duration, error)) error {
	a := signInAttempt{username: u.Username, limits: []attemptLimit{signInLimit(u.Username)}, at: time.Now()}
	limit := passwordLimit
	if s.usersOnly { // every sign-in comes from the address of the acts service
		limit.perAddress = 0
	} else {
		key := hashKey("address " + clientNetwork(r))
		a.limits = append(a.limits, attemptLimit{key, maxAttemptsPerAddress, attemptWindow})
	}

	try := func() (wait time.Duration, err error) {
		if wait, err := s.store.blockedFor(r.Context(), a.limits, a.at); err != nil || wait > 0 {
			return wait, err
		}
		if err := s.limitWrite(r, u.Username, limit); err != nil {
			return 0, err
		}

		if a.matched, err = s.matchPassword(r.Context(), u); err != nil {
			return 0, err
		}
		return commit(a)
	}

	wait, err := try()
	if errors.Is(err, errPasswordChanged) { // it may only have been converted to a hash
		wait, err = try()
	}
	if errors.Is(err, errPasswordChanged) {
		return errBadCredentials
	}
	if err == nil && wait > 0 {
		return &limitError{"username: too many failed sign-in attempts", wait}
	}
	return err
}

// matchPassword returns the user's stored password if it matches, and "" otherwise. An unknown user
// takes less time, which reveals nothing, because all names are public.
func (s *Service) matchPassword(ctx context.Context, u user) (string, error) {
	stored, err := s.store.storedPassword(ctx, u.Username)
	if errors.Is(err, errNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}

	if ok, err := s.hasher.matches(ctx, stored, u.Password); !ok {
		return "", err
	}
	return stored, nil
}

func (s *Service) putPassword(w http.ResponseWriter, r *http.Request) {
	err := s.changePassword(w, r)
	if errors.Is(err, errBadCredentials) {
		err = newRequestError(http.StatusForbidden, "password: this is not your current password")
	}
	s.writeResult(w, r, http.StatusOK, "username", r.PathValue("username"), err)
}

// changePassword changes the signed-in user's password, and ends the user's other sessions.
func (s *Service) changePassword(w http.ResponseWriter, r *http.Request) error {
	body, release, err := s.readBody(w, r)
	if err != nil {
		return err
	}
	current, next, err := parsePasswordChange(body)
	release()
	if err != nil {
		return err
	}

	owner, err := s.requireUser(r)
	if err != nil {
		return err
	}
	name, err := s.store.resolveName(r.Context(), usersTable, r.PathValue("username"))
	if err != nil {
		return err
	}
	if name != owner {
		return errForbidden
	}

	return s.withPassword(r, user{name, current}, func(a signInAttempt) (time.Duration, error) {
		stored, err := s.hasher.encode(r.Context(), s.store, next)
		if err != nil {
			return 0, err
		}

		a.session = hashKey(s.sessionKey(r))
		return s.store.changePassword(r.Context(), a, stored)
	})
}

func parsePasswordChange(body []byte) (current, next string, err error) {
	const want = `{"password":"40 HEX DIGITS","newPassword":"40 HEX DIGITS"}`
	fields, err := parseObject(body, want, rejectUnknown, "password", "newPassword")
	if err != nil {
		return "", "", err
	}

	if current, err = parsePassword(fields["password"], "password"); err != nil {
		return "", "", err
	}
	next, err = parsePassword(fields["newPassword"], "newPassword")
	return current, next, err
}
