package acts

import (
	"errors"
	"net/http"
)

var (
	errNotSignedIn = newRequestError(http.StatusUnauthorized,
		"session: you are not signed in; sign in first (POST /api/v1/sessions with username and password) and send its cookie")
	errForbidden = newRequestError(http.StatusForbidden, "session: this belongs to another user; sign in as its owner")
)

// requireUser returns the signed-in user, or errNotSignedIn.
func (s *Service) requireUser(r *http.Request) (string, error) {
	name, err := s.currentUser(r)
	if err == nil && name == "" {
		err = errNotSignedIn
	}
	return name, err
}

// requiredOwner returns the user who must own whatever the request changes. Without accounts it
// returns "", which means that there is no restriction.
func (s *Service) requiredOwner(r *http.Request) (string, error) {
	if !s.accounts {
		return "", nil
	}
	return s.requireUser(r)
}

// authorizeUser rejects a request made in the name of another user, if accounts are enabled.
func (s *Service) authorizeUser(r *http.Request, username string) error {
	owner, err := s.requiredOwner(r)
	if err == nil && owner != "" && owner != username {
		err = newRequestError(http.StatusForbidden, "username: %.80q is not the signed-in user; sign in as that user", username)
	}
	return err
}

// mapOwnerError converts errNotOwner to a 403 error.
func mapOwnerError(err error) error {
	if errors.Is(err, errNotOwner) {
		return errForbidden
	}
	return err
}
