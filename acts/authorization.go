package acts

import (
	"errors"
	"net/http"
)

var (
	errNotSignedIn = newRequestError(http.StatusUnauthorized, "session: you are not signed in; sign in first (POST /api/v1/sessions with username and password) and send its cookie")
	errForbidden   = newRequestError(http.StatusForbidden, "session: this belongs to somebody else; sign in as its owner")
)

// requireUser is who is signed in, or a refusal.
func (s *Service) requireUser(r *http.Request) (string, error) {
	name, err := s.currentUser(r)
	if err == nil && name == "" {
		err = errNotSignedIn
	}
	return name, err
}

// requiredOwner is who must own what a request changes: anybody, hence empty, unless there are
// accounts.
func (s *Service) requiredOwner(r *http.Request) (string, error) {
	if !s.accounts {
		return "", nil
	}
	return s.requireUser(r)
}

// authorizeUser refuses what is done in the name of another user, where there are accounts.
func (s *Service) authorizeUser(r *http.Request, username string) error {
	owner, err := s.requiredOwner(r)
	if err == nil && owner != "" && owner != username {
		err = newRequestError(http.StatusForbidden, "username: %.80q is not the signed-in user; sign in as that user", username)
	}
	return err
}

// mapOwnerError is a refusal for what belongs to others.
func mapOwnerError(err error) error {
	if errors.Is(err, errNotOwner) {
		return errForbidden
	}
	return err
}
