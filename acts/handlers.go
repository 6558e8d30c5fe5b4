package acts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
)

// fail answers with the one shape that errors have.
func fail(w http.ResponseWriter, status int, format string, args ...any) {
	answer(w, status, map[string]any{"error": map[string]any{"code": status, "message": fmt.Sprintf(format, args...)}})
}

// answer writes body as JSON.
func answer(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body) // the client is gone where this fails
}

func empty(w http.ResponseWriter, status int) { answer(w, status, struct{}{}) }

// later says when to ask again, with 503.
func later(w http.ResponseWriter) { w.Header().Set("Retry-After", "1") }

// refused answers a refusal, or an error that is not the client's.
func (s *Service) refused(w http.ResponseWriter, r *http.Request, err error) {
	var no *refusal
	switch {
	case errors.As(err, &no):
	case errors.Is(err, errStorage):
		s.log.Error("no room on disk", "reason", err)
		no = &refusal{http.StatusServiceUnavailable, "the service has no room on its disk now; try again later"}
	default:
		s.broken(w, r, err)
		return
	}
	switch no.status {
	case http.StatusServiceUnavailable:
		later(w)
	case http.StatusRequestTimeout, http.StatusRequestEntityTooLarge:
		w.Header().Set("Connection", "close") // the rest of the body is not waited for
	}
	fail(w, no.status, "%s", no.message)
}

// broken answers an error that is not the client's.
func (s *Service) broken(w http.ResponseWriter, r *http.Request, err error) {
	if r.Context().Err() == nil {
		s.log.Error("request failed", "method", r.Method, "path", r.URL.Path, "reason", err)
	}
	fail(w, http.StatusInternalServerError, "the service could not use its database or its photos; try again")
}

// done answers the outcome of a change: ok, or 400 where the thing exists or is not
// known, said of field.
func (s *Service) done(w http.ResponseWriter, r *http.Request, status int, field, value string, err error) {
	switch {
	case err == nil:
		empty(w, status)
	case errors.Is(err, errExists):
		fail(w, http.StatusBadRequest, "%s: %.80q exists already; choose a different one", field, value)
	case errors.Is(err, errUnknown):
		fail(w, http.StatusBadRequest, "%s: there is no %.80q; choose one that exists", field, value)
	case errors.Is(err, errTooLong):
		fail(w, http.StatusBadRequest, "%s: the name is too long for this service's database (%d bytes); choose a shorter one", field, len(value))
	default:
		s.refused(w, r, err)
	}
}

func (s *Service) crash(w http.ResponseWriter, _ *http.Request) {
	s.crashed.Store(true)
	s.log.Warn("crashed on request: 500 from now on")
	empty(w, http.StatusOK)
}

func (s *Service) requests(w http.ResponseWriter, r *http.Request) {
	n, err := s.counter.read(r.Context())
	if err != nil {
		s.broken(w, r, err)
		return
	}
	answer(w, http.StatusOK, []uint64{n})
}

func (s *Service) resetRequests(w http.ResponseWriter, r *http.Request) {
	s.done(w, r, http.StatusOK, "", "", s.counter.reset(r.Context()))
}

func (s *Service) addUser(w http.ResponseWriter, r *http.Request) {
	body, release, err := s.receive(w, r)
	if err != nil {
		s.refused(w, r, err)
		return
	}
	defer release() // after it is stored: until then its name is in memory
	u, err := parseUser(body)
	if err == nil {
		err = s.signUp(r.Context(), u)
	}
	if err == nil {
		s.begin(w, r, u.Username)
	}
	s.done(w, r, http.StatusCreated, "username", u.Username, err)
}

// signUp refuses a name that looks like one that is there and, where acts belong to their
// users, that of acts which somebody has left behind.
func (s *Service) signUp(ctx context.Context, u user) error {
	name, err := s.store.called(ctx, ofUsers, u.Username)
	if err != nil {
		return err
	}
	left := name != u.Username
	if s.owned && !left {
		if left, err = s.store.named(ctx, u.Username); err != nil {
			return err
		}
	}
	if left {
		return errExists
	}
	return s.store.addUser(ctx, u.Username, u.Password)
}

func (s *Service) listUsers(w http.ResponseWriter, r *http.Request) {
	s.list(w, r, "[]", func(out *spool) error {
		return s.store.users(r.Context(), func(name string) error { return out.item(name, "") })
	})
}

func (s *Service) removeUser(w http.ResponseWriter, r *http.Request) {
	name, err := s.store.called(r.Context(), ofUsers, r.PathValue("username"))
	if err == nil {
		err = s.allowed(r, name)
	}
	if err == nil {
		err = s.store.removeUser(r.Context(), name)
	}
	s.done(w, r, http.StatusOK, "username", name, err)
}

func (s *Service) listCategories(w http.ResponseWriter, r *http.Request) {
	s.list(w, r, "{}", func(out *spool) error {
		return s.store.categories(r.Context(), func(name string, acts int64) error {
			return out.item(name, ":"+strconv.FormatInt(acts, 10))
		})
	})
}

func (s *Service) addCategory(w http.ResponseWriter, r *http.Request) {
	body, release, err := s.receive(w, r)
	if err != nil {
		s.refused(w, r, err)
		return
	}
	defer release() // as in addUser
	name, err := parseCategory(body)
	if err == nil {
		_, err = s.owner(r)
	}
	if err == nil {
		err = s.newCategory(r.Context(), name)
	}
	s.done(w, r, http.StatusCreated, "category", name, err)
}

func (s *Service) removeCategory(w http.ResponseWriter, r *http.Request) {
	var photos []string
	owner, err := s.owner(r)
	name := r.PathValue("category")
	if err == nil {
		name, err = s.store.called(r.Context(), ofCategories, name)
	}
	if err == nil {
		photos, err = s.store.removeCategory(r.Context(), name, owner, removeNow)
	}
	switch {
	case err == nil:
		s.photos.remove(r.Context(), s.log, photos...)
	case errors.Is(err, errNotTheirs):
		err = refuse(http.StatusForbidden, "category: %.80q contains other users' acts; it can be deleted once they are gone", name)
	}
	s.done(w, r, http.StatusOK, "category", name, err)
}

// newCategory refuses a name that looks like one that is there.
func (s *Service) newCategory(ctx context.Context, name string) error {
	have, err := s.store.called(ctx, ofCategories, name)
	switch {
	case err != nil:
		return err
	case have != name:
		return errExists
	}
	return s.store.addCategory(ctx, name)
}

// sizeOf the category that a request names, and its name.
func (s *Service) sizeOf(r *http.Request) (name string, n, version int64, err error) {
	name, err = s.store.called(r.Context(), ofCategories, r.PathValue("category"))
	if err == nil {
		n, version, err = s.store.size(r.Context(), name)
	}
	return name, n, version, err
}

func (s *Service) categorySize(w http.ResponseWriter, r *http.Request) {
	name, n, _, err := s.sizeOf(r)
	if err != nil {
		s.done(w, r, 0, "category", name, err)
		return
	}
	answer(w, http.StatusOK, []int64{n})
}

func (s *Service) countActs(w http.ResponseWriter, r *http.Request) {
	n, err := s.store.count(r.Context())
	if err != nil {
		s.broken(w, r, err)
		return
	}
	answer(w, http.StatusOK, []int64{n})
}

func (s *Service) removeAct(w http.ResponseWriter, r *http.Request) {
	id, ok := pathID(w, r)
	if !ok {
		return
	}
	owner, err := s.owner(r)
	if err == nil {
		var key string
		if key, err = s.store.removeAct(r.Context(), id, owner); err == nil {
			s.photos.remove(r.Context(), s.log, key)
		}
	}
	s.done(w, r, http.StatusOK, "actId", strconv.FormatInt(id, 10), theirs(err))
}

func (s *Service) upvote(w http.ResponseWriter, r *http.Request) {
	id, err := s.readUpvote(w, r)
	voter := ""
	if err == nil {
		voter, err = s.owner(r)
	}
	switch {
	case err != nil:
	case voter == "":
		err = s.store.upvote(r.Context(), id)
	default: // one each
		_, err = s.store.vote(r.Context(), id, voter, true)
	}
	s.done(w, r, http.StatusOK, "actId", strconv.FormatInt(id, 10), err)
}
