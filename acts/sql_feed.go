package acts

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// feedCursor is the position of an act in the feed. It is unique and never changes.
type feedCursor struct{ since, seq int64 }

// feedQuery selects a page of the feed for one viewer.
type feedQuery struct {
	viewer         string // empty if not signed in
	category, user string // empty for no filter
	before         feedCursor
	limit          int64
}

// feedAct is an act as one viewer sees it, without the photo.
type feedAct struct {
	act
	feedCursor
	voted bool
}

const selectFeedActs = `SELECT a.seq, a.since, a.id, a.username, a.timestamp, a.caption, a.category, a.upvotes,
	EXISTS (SELECT 1 FROM votes v WHERE v.act = a.id AND v.username = ?1) FROM acts a WHERE `

// feedStatement returns the SQL statement and arguments for a page of the feed.
func feedStatement(q feedQuery) (statement string, args []any) {
	args = []any{q.viewer, q.before.since, q.before.seq, q.limit}
	where := "(a.since, a.seq) < (?2, ?3)"
	if q.category != "" {
		args = append(args, q.category)
		where += fmt.Sprintf(" AND a.category = ?%d", len(args))
	}
	if q.user != "" { // the index covers only the first 64 characters
		args = append(args, q.user)
		where += fmt.Sprintf(" AND substr(a.username, 1, 64) = substr(CAST(?%[1]d AS TEXT), 1, 64) AND a.username = ?%[1]d", len(args))
	}
	return selectFeedActs + where + " ORDER BY a.since DESC, a.seq DESC LIMIT ?4", args
}

func (s *sqlStore) feed(ctx context.Context, q feedQuery, visit func(feedAct) error) error {
	statement, args := feedStatement(q)
	rows, err := s.db.QueryContext(ctx, s.rebind(statement), args...)
	return scanFeedActs(rows, err, visit)
}

func (s *sqlStore) feedAct(ctx context.Context, id int64, viewer string, visit func(feedAct) error) error {
	found := false
	rows, err := s.db.QueryContext(ctx, s.rebind(selectFeedActs+"a.id = ?2"), viewer, id)
	err = scanFeedActs(rows, err, func(a feedAct) error {
		found = true
		return visit(a)
	})
	if err == nil && !found {
		err = errNotFound
	}
	return err
}

func scanFeedActs(rows *sql.Rows, err error, visit func(feedAct) error) error {
	return forEachRow(rows, err, func() error {
		var a feedAct
		if err := rows.Scan(&a.seq, &a.since, &a.ID, &a.Username, &a.Timestamp, &a.Caption, &a.Category, &a.Upvotes, &a.voted); err != nil {
			return err
		}
		return visit(a)
	})
}

func (s *sqlStore) actSummary(ctx context.Context, id int64, maxChars int) (a act, err error) {
	err = s.db.QueryRowContext(ctx, s.rebind(`SELECT substr(username, 1, CAST(?2 AS INTEGER)), substr(caption, 1, CAST(?2 AS INTEGER)), photo_type FROM acts WHERE id = ?1`), id, maxChars).
		Scan(&a.Username, &a.Caption, &a.Photo.Type)
	return a, mapNoRows(err)
}

// errNotOwner means that an act belongs to another user.
var errNotOwner = errors.New("belongs to another user")

// setCaption changes an act that owner must own, and gives its category a new version.
func (s *sqlStore) setCaption(ctx context.Context, id int64, owner, caption string) error {
	return s.writeTx(ctx, func(tx *sql.Tx) error {
		if _, err := s.touchCategory(ctx, tx, id, 0); err != nil {
			return err
		}
		r, err := tx.ExecContext(ctx,
			s.rebind("UPDATE acts SET caption = ?3 WHERE id = ?1 AND username = ?2"), id, owner, caption)
		return requireRowAffected(r, err, errNotOwner)
	})
}

func (s *sqlStore) vote(ctx context.Context, id int64, username string, change voteChange) (upvotes int64, err error) {
	statement, delta := "INSERT INTO votes VALUES (?1, ?2) ON CONFLICT DO NOTHING", int64(1)
	if change == withdrawVote {
		statement, delta = "DELETE FROM votes WHERE act = ?1 AND username = ?2", -1
	}

	err = s.writeTx(ctx, func(tx *sql.Tx) error {
		if _, err := s.touchCategory(ctx, tx, id, 0); err != nil { // also serializes the votes for this act
			return err
		}

		r, err := tx.ExecContext(ctx, s.rebind(statement), id, username)
		if err != nil && s.isTooLongError(err) {
			return errTooLong
		}
		if err := requireRowAffected(r, err, errExists); errors.Is(err, errExists) { // a repeated request changes nothing
			delta = 0
		} else if err != nil {
			return err
		}

		return mapNoRows(tx.QueryRowContext(ctx, s.rebind("UPDATE acts SET upvotes = upvotes + ?2 WHERE id = ?1 RETURNING upvotes"), id, delta).Scan(&upvotes))
	})

	return upvotes, err
}
