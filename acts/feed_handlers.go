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
	defaultFeedLimit = 20  // acts per page without ?limit=
	maxFeedLimit     = 100 // largest accepted ?limit=
)

// errPageFull stops the iteration when a page is full.
var errPageFull = errors.New("page is full")

// String encodes the cursor for the "next" field and the "before" parameter.
func (c feedCursor) String() string { return fmt.Sprintf("%d.%d", c.since, c.seq) }

func parseFeedCursor(text string) (cursor feedCursor, err error) {
	if text == "" {
		return feedCursor{math.MaxInt64, math.MaxInt64}, nil
	}
	since, seq, _ := strings.Cut(text, ".")
	cursor.since, err = strconv.ParseInt(since, 10, 64)
	if err == nil {
		cursor.seq, err = strconv.ParseInt(seq, 10, 64)
	}
	if err != nil {
		return cursor, badRequest("before: invalid cursor %.40q; use the \"next\" value of the previous page, or omit it", text)
	}
	return cursor, nil
}

// parseFeedQuery parses the query parameters of a feed request.
func (s *Service) parseFeedQuery(r *http.Request) (query feedQuery, err error) {
	q, err := parseQuery(r)
	if err != nil {
		return query, err
	}

	query.limit = defaultFeedLimit
	if text := q.Get("limit"); text != "" {
		if query.limit, err = strconv.ParseInt(text, 10, 64); err != nil || query.limit < 1 || query.limit > maxFeedLimit {
			return query, badRequest("limit: expected a number from 1 to %d, got %.40q", maxFeedLimit, text)
		}
	}

	for field, x := range map[string]struct {
		in nameTable
		to *string
	}{"category": {categoriesTable, &query.category}, "user": {usersTable, &query.user}} {
		text := q.Get(field)
		if !isStorable(text) {
			return query, badRequest("%s: %.80q is not a valid name; use an existing name, or omit it", field, text)
		}
		if *x.to, err = s.store.resolveName(r.Context(), x.in, text); err != nil {
			return query, err
		}
	}

	query.before, err = parseFeedCursor(q.Get("before"))
	query.viewer = s.optionalUser(r)
	return query, err
}

// serveFeed serves one page of the feed. The page ends early if its texts are long.
func (s *Service) serveFeed(w http.ResponseWriter, r *http.Request) {
	query, err := s.parseFeedQuery(r)
	if err != nil {
		s.handleError(w, r, err)
		return
	}

	limit := int(query.limit)
	query.limit++ // fetch one more to see whether another page follows

	x, err := s.buildSpool(r.Context(), func(x *spool) error {
		io.WriteString(x, `{"acts":[`)
		var last feedCursor
		err := s.store.feed(r.Context(), query, func(a feedAct) error {
			tooLong := x.items > 0 && x.n > longTextBatchSize // a page has at least one act
			if x.items == limit || tooLong {
				return errPageFull
			}

			x.items++
			if x.items > 1 {
				io.WriteString(x, ",")
			}

			last = a.feedCursor
			return writeFeedAct(x, a, query.viewer)
		})
		switch {
		case errors.Is(err, errPageFull):
			_, err = fmt.Fprintf(x, `],"next":%q}`, last)
		case err == nil:
			_, err = io.WriteString(x, "]}")
		}

		return err
	})

	s.sendSpool(w, r, x, err)
}

func (s *Service) serveFeedAct(w http.ResponseWriter, r *http.Request) {
	id, ok := pathID(w, r)
	if !ok {
		return
	}
	viewer := s.optionalUser(r)
	x, err := s.buildSpool(r.Context(), func(x *spool) error {
		return s.store.feedAct(r.Context(), id, viewer, func(a feedAct) error { return writeFeedAct(x, a, viewer) })
	})
	s.sendSpool(w, r, x, mapActNotFound(err, id))
}

func writeFeedAct(x *spool, a feedAct, viewer string) error {
	if err := writeActFields(x, a.act); err != nil {
		return err
	}
	_, err := fmt.Fprintf(x, `,"voted":%t,"mine":%t}`, a.voted, viewer != "" && a.Username == viewer)
	return err
}

// mapActNotFound converts errNotFound to a 404 error.
func mapActNotFound(err error, id int64) error {
	if errors.Is(err, errNotFound) {
		return newRequestError(http.StatusNotFound, "actId: there is no act with the ID %d", id)
	}
	return err
}

// sendSpool sends a spooled JSON response, or the error that prevented building it.
func (s *Service) sendSpool(w http.ResponseWriter, r *http.Request, x *spool, err error) {
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	defer x.Close()
	if x.file != nil {
		if err := x.reserveDisk(s.responseDiskBudget, maxSpooledResponses, x.n); err != nil {
			s.handleError(w, r, err)
			return
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if _, err := x.WriteTo(w); err != nil { // the response has started, so abort it
		panic(http.ErrAbortHandler)
	}
}

func (s *Service) setCaption(w http.ResponseWriter, r *http.Request) {
	id, ok := pathID(w, r)
	if !ok {
		return
	}

	owner, err := s.requireUser(r)
	if err != nil {
		s.handleError(w, r, err)
		return
	}

	body, release, err := s.readBody(w, r)
	if err != nil {
		s.handleError(w, r, err)
		return
	}
	defer release()

	caption, err := parseCaption(body)
	if err == nil {
		err = s.limitWrite(r, owner, editLimit)
	}
	if err == nil && len(caption) > actOverhead { // an ordinary caption can be corrected when the storage is full
		err = s.checkStorage(r.Context(), len(caption))
	}
	if err == nil {
		err = mapOwnerError(mapActNotFound(s.store.setCaption(r.Context(), id, owner, caption), id))
	}

	s.writeResult(w, r, http.StatusOK, "caption", "", err)
}

func parseCaption(body []byte) (string, error) {
	const want = `{"caption":"TEXT"}`
	fields, err := parseObject(body, want, rejectUnknown, "caption")
	if err != nil {
		return "", err
	}
	return parseString(fields["caption"], "caption", "a string")
}

func (s *Service) putVote(w http.ResponseWriter, r *http.Request) { s.vote(w, r, addVote) }

func (s *Service) deleteVote(w http.ResponseWriter, r *http.Request) { s.vote(w, r, withdrawVote) }

func (s *Service) vote(w http.ResponseWriter, r *http.Request, change voteChange) {
	id, ok := pathID(w, r)
	if !ok {
		return
	}
	voter, err := s.requireUser(r)
	var upvotes int64
	if err == nil {
		upvotes, err = s.castVote(r, id, voter, change)
	}
	if err != nil {
		s.writeResult(w, r, 0, "username", voter, mapActNotFound(err, id))
		return
	}
	writeJSON(w, http.StatusOK, map[string]int64{"upvotes": upvotes})
}

func (s *Service) castVote(r *http.Request, id int64, voter string, change voteChange) (upvotes int64, err error) {
	if err := s.limitWrite(r, voter, editLimit); err != nil {
		return 0, err
	}
	return s.store.vote(r.Context(), id, voter, change)
}
