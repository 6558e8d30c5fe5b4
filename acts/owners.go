package acts

import (
	"errors"
	"net/http"
)

var (
	errSignIn = refuse(http.StatusUnauthorized, "session: you are not signed in; sign in first (POST /api/v1/sessions with username and password) and send its cookie")
	errOthers = refuse(http.StatusForbidden, "session: this belongs to somebody else; sign in as its owner")
)

// signed is who is signed in, or a refusal.
func (s *Service) signed(r *http.Request) (string, error) {
	name, err := s.viewer(r)
	if err == nil && name == "" {
		err = errSignIn
	}
	return name, err
}

// owner is who must own what a request changes: anybody, hence empty, unless there are
// accounts.
func (s *Service) owner(r *http.Request) (string, error) {
	if !s.owned {
		return "", nil
	}
	return s.signed(r)
}

// allowed refuses what is done in the name of another user, where there are accounts.
func (s *Service) allowed(r *http.Request, username string) error {
	owner, err := s.owner(r)
	if err == nil && owner != "" && owner != username {
		err = refuse(http.StatusForbidden, "username: %.80q is not the signed-in user; sign in as that user", username)
	}
	return err
}

// theirs is a refusal for what belongs to others.
func theirs(err error) error {
	if errors.Is(err, errNotTheirs) {
		return errOthers
	}
	return err
}
