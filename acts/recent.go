package acts

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"
)

const (
	recentUnsaid = 20  // acts on a page where nothing is said
	recentMost   = 100 // and where it is
)

// errEnough ends a page.
var errEnough = errors.New("enough")

// String is the cursor of what follows after a place.
func (p place) String() string { return fmt.Sprintf("%d.%d", p.since, p.seq) }

func parsePlace(text string) (p place, err error) {
	if text == "" {
		return place{math.MaxInt64, math.MaxInt64}, nil
	}
	since, seq, _ := strings.Cut(text, ".")
	p.since, err = strconv.ParseInt(since, 10, 64)
	if err == nil {
		p.seq, err = strconv.ParseInt(seq, 10, 64)
	}
	if err != nil {
		return p, wrong("before: %.40q is no cursor; give next of the page before, or leave it out", text)
	}
	return p, nil
}

// wants reads what a request for a page asks for.
func (s *Service) wants(r *http.Request) (w wanted, err error) {
	q, err := query(r)
	if err != nil {
		return w, err
	}
	w.limit = recentUnsaid
	if text := q.Get("limit"); text != "" {
		if w.limit, err = strconv.ParseInt(text, 10, 64); err != nil || w.limit < 1 || w.limit > recentMost {
			return w, wrong("limit: %.40q is no number from 1 to %d; give one, or leave it out", text, recentMost)
		}
	}
	for field, x := range map[string]struct {
		in table
		to *string
	}{"category": {ofCategories, &w.category}, "user": {ofUsers, &w.user}} {
		text := q.Get(field)
		if !storable(text) {
			return w, wrong("%s: %.80q can be no name; give one that exists, or leave it out", field, text)
		}
		if *x.to, err = s.store.called(r.Context(), x.in, text); err != nil {
			return w, err
		}
	}
	w.before, err = parsePlace(q.Get("before"))
	w.viewer = s.reader(r)
	return w, err
}

// recent answers with a page of acts. It ends early where their texts are long.
func (s *Service) recent(w http.ResponseWriter, r *http.Request) {
	want, err := s.wants(r)
	if err != nil {
		s.refused(w, r, err)
		return
	}
	limit := int(want.limit)
	want.limit++ // to know whether any follow
	x, err := s.made(r.Context(), func(x *spool) error {
		io.WriteString(x, `{"acts":[`)
		var last place
		err := s.store.recent(r.Context(), want, func(a recentAct) error {
			if x.items == limit || x.items > 0 && x.n > together {
				return errEnough
			}
			if x.items++; x.items > 1 {
				io.WriteString(x, ",")
			}
			last = a.place
			return writeRecent(x, a, want.viewer)
		})
		switch {
		case errors.Is(err, errEnough):
			_, err = fmt.Fprintf(x, `],"next":%q}`, last)
		case err == nil:
			_, err = io.WriteString(x, "]}")
		}
		return err
	})
	s.give(w, r, x, err)
}

func (s *Service) recentOne(w http.ResponseWriter, r *http.Request) {
	id, ok := pathID(w, r)
	if !ok {
		return
	}
	viewer := s.reader(r)
	x, err := s.made(r.Context(), func(x *spool) error {
		return s.store.recentOne(r.Context(), id, viewer, func(a recentAct) error { return writeRecent(x, a, viewer) })
	})
	s.give(w, r, x, noAct(err, id))
}

func writeRecent(x *spool, a recentAct, viewer string) error {
	if err := writeFields(x, a.act); err != nil {
		return err
	}
	_, err := fmt.Fprintf(x, `,"voted":%t,"mine":%t}`, a.voted, viewer != "" && a.Username == viewer)
	return err
}

// noAct says that there is none, where that is the error.
func noAct(err error, id int64) error {
	if errors.Is(err, errUnknown) {
		return refuse(http.StatusNotFound, "actId: there is no act with the ID %d", id)
	}
	return err
}

// give answers with what was made for one client, or with why it was not.
func (s *Service) give(w http.ResponseWriter, r *http.Request, x *spool, err error) {
	if err != nil {
		s.refused(w, r, err)
		return
	}
	defer x.Close()
	if x.file != nil {
		if err := x.holds(s.aside, maxAside, x.n); err != nil {
			s.refused(w, r, err)
			return
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if _, err := x.WriteTo(w); err != nil { // it has begun: the client sees an answer that is cut off
		panic(http.ErrAbortHandler)
	}
}

func (s *Service) setCaption(w http.ResponseWriter, r *http.Request) {
	id, ok := pathID(w, r)
	if !ok {
		return
	}
	owner, err := s.signed(r)
	if err != nil {
		s.refused(w, r, err)
		return
	}
	body, release, err := s.receive(w, r)
	if err != nil {
		s.refused(w, r, err)
		return
	}
	defer release()
	caption, err := parseCaption(body)
	if err == nil {
		err = theirs(noAct(s.store.setCaption(r.Context(), id, owner, caption), id))
	}
	s.done(w, r, http.StatusOK, "caption", "", err)
}

func parseCaption(body []byte) (string, error) {
	const want = `{"caption":"TEXT"}`
	fields, err := object(body, want, true, "caption")
	if err != nil {
		return "", err
	}
	return text(fields["caption"], "caption", "a text")
}

func (s *Service) vote(w http.ResponseWriter, r *http.Request, up bool) {
	id, ok := pathID(w, r)
	if !ok {
		return
	}
	voter, err := s.signed(r)
	var upvotes int64
	if err == nil {
		upvotes, err = s.store.vote(r.Context(), id, voter, up)
	}
	if err != nil {
		s.done(w, r, 0, "username", voter, noAct(err, id))
		return
	}
	answer(w, http.StatusOK, map[string]int64{"upvotes": upvotes})
}
