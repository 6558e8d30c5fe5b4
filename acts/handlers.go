package acts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
)

// writeError sends an error in the API's JSON format.
//
// The web page (page/api.js) matches the phrases "exists already", "there is no" and "this
// container has crashed". A page loaded from an older release may talk to this one, so do not
// reword them. The page also hides a leading "field: " if the rest starts with "the", "there",
// "this", "you" or a quote.
func writeError(w http.ResponseWriter, status int, format string, args ...any) {
	writeJSON(w, status, map[string]any{"error": map[string]any{"code": status, "message": fmt.Sprintf(format, args...)}})
}

// writeJSON sends body as JSON.
func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
}

func writeEmptyJSON(w http.ResponseWriter, status int) { writeJSON(w, status, struct{}{}) }

// setRetryAfter sets the Retry-After header for a 503 response.
func setRetryAfter(w http.ResponseWriter) { w.Header().Set("Retry-After", "1") }

// handleError sends the response for a requestError or an internal error.
func (s *Service) handleError(w http.ResponseWriter, r *http.Request, err error) {
	if limit, ok := errors.AsType[*limitError](err); ok {
		w.Header().Set("Retry-After", strconv.Itoa(limit.seconds()))
		writeError(w, http.StatusTooManyRequests, "%s", limit)
		return
	}

	var reqErr *requestError
	switch {
	case errors.As(err, &reqErr):
	case errors.Is(err, errStorage):
		s.log.Error("failed to write to disk", "reason", err)
		reqErr = &requestError{http.StatusServiceUnavailable, "the service is out of disk space; try again later"}
	default:
		s.writeInternalError(w, r, err)
		return
	}
	switch reqErr.status {
	case http.StatusServiceUnavailable:
		setRetryAfter(w)
	case http.StatusRequestTimeout, http.StatusRequestEntityTooLarge:
		w.Header().Set("Connection", "close") // do not wait for the rest of the body
	}
	writeError(w, reqErr.status, "%s", reqErr.message)
}

// writeInternalError logs an error that is not the client's fault, and responds with 500. If the
// database is unavailable and the request has changed nothing, it responds with 503.
func (s *Service) writeInternalError(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() == nil {
		s.log.Error("request failed", "method", r.Method, "path", r.URL.Path, "reason", err)
	}
	if s.database != nil && isDatabaseOutage(err) {
		s.database.requestCheck()
		if !errors.Is(err, errOutcomeUnknown) {
			writeDatabaseUnavailable(w)
			return
		}
	}
	writeError(w, http.StatusInternalServerError, "the service could not access its database or photo storage; try again")
}

// writeResult sends the result of a change: status on success, or 400 naming field if the object
// already exists or is not found.
func (s *Service) writeResult(w http.ResponseWriter, r *http.Request, status int, field, value string, err error) {
	var similar *similarNameError
	switch {
	case err == nil:
		writeEmptyJSON(w, status)
	case errors.As(err, &similar):
		writeError(w, http.StatusBadRequest, "%s: %s; choose a different one", field, similar)
	case errors.Is(err, errExists):
		writeError(w, http.StatusBadRequest, "%s: %.80q exists already; choose a different one", field, value)
	case errors.Is(err, errNotFound):
		writeError(w, http.StatusBadRequest, "%s: there is no %.80q; choose one that exists", field, value)
	case errors.Is(err, errTooLong):
		writeError(w, http.StatusBadRequest, "%s: the name is too long for this service's database (%d bytes); choose a shorter one",
			field, len(value))
	default:
		s.handleError(w, r, err)
	}
}

func (s *Service) handleCrash(w http.ResponseWriter, _ *http.Request) {
	s.crashed.Store(true)
	s.log.Warn("crash requested; responding with 500 from now on")
	writeEmptyJSON(w, http.StatusOK)
}

func (s *Service) getRequestCount(w http.ResponseWriter, r *http.Request) {
	n, err := s.counter.read(r.Context())
	if err != nil {
		s.writeInternalError(w, r, err)
		return
	}
	writeJSON(w, http.StatusOK, []uint64{n})
}

func (s *Service) resetRequestCount(w http.ResponseWriter, r *http.Request) {
	s.writeResult(w, r, http.StatusOK, "", "", s.counter.reset(r.Context()))
}

func (s *Service) addUser(w http.ResponseWriter, r *http.Request) {
	body, release, err := s.readBody(w, r)
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	defer release() // the name is in memory until the user is stored
	u, err := parseUser(body)
	if err == nil {
		err = s.signUp(r, u)
	}
	if err == nil {
		s.startSession(w, r, u.Username)
	}
	s.writeResult(w, r, http.StatusCreated, "username", u.Username, err)
}

// signUp creates a user. With accounts, the name must not exist in any case, not even as that of a
// deleted user whose acts remain.
func (s *Service) signUp(r *http.Request, u user) error {
	ctx := r.Context()
	if err := s.checkNewUsername(ctx, u.Username); err != nil {
		return err
	}
	if err := s.limitWrite(r, "", signUpLimit); err != nil {
		return err
	}

	stored, err := s.hasher.encode(ctx, s.store, u.Password)
	if err != nil {
		return err
	}
	if !s.accounts {
		return s.store.addUser(ctx, u.Username, stored)
	}

	if err := s.store.rejectAuthorName(ctx, u.Username); err != nil {
		return err
	}
	return s.store.addDistinctUser(ctx, u.Username, stored)
}

// checkNewUsername makes the checks that cost little. It rejects a name that is too long, exists, or
// is Unicode-equivalent to an existing one.
func (s *Service) checkNewUsername(ctx context.Context, name string) error {
	if err := s.checkNameLength("username", name); err != nil {
		return err
	}

	existing, err := s.store.resolveName(ctx, usersTable, name)
	if err != nil {
		return err
	}

	_, err = s.store.storedPassword(ctx, existing)
	if errors.Is(err, errNotFound) {
		return nil
	}
	return cmp.Or(err, errExists)
}

func (s *Service) listUsers(w http.ResponseWriter, r *http.Request) {
	s.serveList(w, r, "[]", func(out *spool) error {
		return s.store.visitUsers(r.Context(), func(name string) error { return out.writeItem(name, "") })
	})
}

func (s *Service) removeUser(w http.ResponseWriter, r *http.Request) {
	name, err := s.store.resolveName(r.Context(), usersTable, r.PathValue("username"))
	if err == nil {
		err = s.authorizeUser(r, name)
	}
	if err == nil {
		err = s.deleteAccount(r, name)
	}
	s.writeResult(w, r, http.StatusOK, "username", name, err)
}

// deleteAccount deletes a user, and with ?acts=delete also the user's acts.
func (s *Service) deleteAccount(r *http.Request, name string) error {
	choice := r.URL.Query().Get("acts")
	isUnknown := choice != "" && choice != "delete"
	if isUnknown && s.accounts { // the original API ignores it
		return badRequest("acts: expected delete, got %.40q; omit it to keep the user's acts", choice)
	}
	if choice != "delete" {
		return s.store.removeUser(r.Context(), name)
	}
	if s.usersOnly {
		return newRequestError(http.StatusNotImplemented,
			"acts: the acts are in a separate service; delete them there, and then the user without ?acts=delete")
	}

	photos, err := s.store.removeUserAndActs(r.Context(), name)
	if err != nil {
		return err
	}

	s.photos.remove(r.Context(), s.log, photos[:min(len(photos), maxInlineDeletes)]...)
	return nil
}

func (s *Service) listCategories(w http.ResponseWriter, r *http.Request) {
	order := byName
	if r.URL.Query().Get("order") == "oldest" { // the original API ignores other values
		order = oldestFirst
	}

	s.serveList(w, r, "{}", func(out *spool) error {
		return s.store.visitCategories(r.Context(), order, func(name string, acts int64) error {
			return out.writeItem(name, ":"+strconv.FormatInt(acts, 10))
		})
	})
}

func (s *Service) addCategory(w http.ResponseWriter, r *http.Request) {
	body, release, err := s.readBody(w, r)
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	defer release() // as in addUser
	name, err := parseCategory(body)
	if err == nil {
		err = s.createCategory(r, name)
	}
	s.writeResult(w, r, http.StatusCreated, "category", name, err)
}

func (s *Service) removeCategory(w http.ResponseWriter, r *http.Request) {
	var photos []string
	owner, err := s.requiredOwner(r)
	name := r.PathValue("category")
	if err == nil {
		name, err = s.store.resolveName(r.Context(), categoriesTable, name)
	}
	if err == nil {
		photos, err = s.store.removeCategory(r.Context(), name, owner, maxInlineDeletes)
	}
	switch {
	case err == nil:
		s.photos.remove(r.Context(), s.log, photos...)
	case errors.Is(err, errNotOwner):
		err = newRequestError(http.StatusForbidden,
			"category: %.80q contains other users' acts; it can be deleted once they are gone", name)
	}
	s.writeResult(w, r, http.StatusOK, "category", name, err)
}

// createCategory creates a category, unless the name is Unicode-equivalent to an existing one. With
// accounts, it must not exist in another case either.
func (s *Service) createCategory(r *http.Request, name string) error {
	owner, err := s.requiredOwner(r)
	if err != nil {
		return err
	}
	if err := s.checkNameLength("category", name); err != nil {
		return err
	}

	existing, err := s.store.resolveName(r.Context(), categoriesTable, name)
	if err != nil {
		return err
	}
	if existing != name {
		return errExists
	}
	if !s.accounts {
		return s.store.addCategory(r.Context(), name)
	}

	if err := s.limitWrite(r, owner, categoryLimit); err != nil {
		return err
	}
	return s.store.addDistinctCategory(r.Context(), name)
}

// lookUpCategory returns the stored name, size and version of the category in the request path.
func (s *Service) lookUpCategory(r *http.Request) (name string, n, version int64, err error) {
	name, err = s.store.resolveName(r.Context(), categoriesTable, r.PathValue("category"))
	if err == nil {
		n, version, err = s.store.categorySize(r.Context(), name)
	}
	return name, n, version, err
}

func (s *Service) getCategorySize(w http.ResponseWriter, r *http.Request) {
	name, n, _, err := s.lookUpCategory(r)
	if err != nil {
		s.writeResult(w, r, 0, "category", name, err)
		return
	}
	writeJSON(w, http.StatusOK, []int64{n})
}

func (s *Service) countActs(w http.ResponseWriter, r *http.Request) {
	n, err := s.store.countActs(r.Context())
	if err != nil {
		s.writeInternalError(w, r, err)
		return
	}
	writeJSON(w, http.StatusOK, []int64{n})
}

func (s *Service) removeAct(w http.ResponseWriter, r *http.Request) {
	id, ok := pathID(w, r)
	if !ok {
		return
	}
	owner, err := s.requiredOwner(r)
	if err == nil {
		var key string
		if key, err = s.store.removeAct(r.Context(), id, owner); err == nil {
			s.photos.remove(r.Context(), s.log, key)
		}
	}
	s.writeResult(w, r, http.StatusOK, "actId", strconv.FormatInt(id, 10), mapOwnerError(err))
}

func (s *Service) upvote(w http.ResponseWriter, r *http.Request) {
	id, err := s.readUpvote(w, r)
	voter := ""
	if err == nil {
		voter, err = s.requiredOwner(r)
	}
	switch {
	case err != nil:
	case voter == "":
		err = s.store.upvote(r.Context(), id)
	default: // one vote per user
		_, err = s.castVote(r, id, voter, addVote)
	}
	s.writeResult(w, r, http.StatusOK, "actId", strconv.FormatInt(id, 10), err)
}
