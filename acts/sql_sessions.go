package acts

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"time"
)

// errBadCredentials means that the password is wrong or the user does not exist.
var errBadCredentials = errors.New("incorrect username or password")

// signInAttempt is one attempt to sign in.
type signInAttempt struct {
	username, password string
	limits             []attemptLimit // always in the same order, to avoid deadlocks
	session            string         // hash of the session key to store on success
	at, until          time.Time
}

// attemptLimit limits the failed sign-ins for one key within a time window.
type attemptLimit struct {
	key         string
	maxFailures int64
	window      time.Duration
}

// signIn counts the attempt as failed before it checks the password, so that concurrent attempts
// cannot exceed the limits. It returns errBadCredentials, or a non-zero wait if a limit was
// reached.
func (s *sqlStore) signIn(ctx context.Context, a signInAttempt) (wait time.Duration, err error) {
	valid := false
	err = s.writeTx(ctx, func(tx *sql.Tx) error {
		for _, l := range a.limits {
			if wait, err = s.recordFailure(ctx, tx, l, a.at); err != nil || wait > 0 {
				return err
			}
		}

		var password string
		err := tx.QueryRowContext(ctx, s.rebind("SELECT password FROM users WHERE name = ?1"), a.username).Scan(&password)
		if errors.Is(err, sql.ErrNoRows) {
			return nil
		}
		if valid = err == nil && equalHashes(password, a.password); !valid {
			return err
		}

		// Reset the failures of the name. For the address, undo only this attempt.
		if _, err := tx.ExecContext(ctx, s.rebind("DELETE FROM attempts WHERE key = ?1"), a.limits[0].key); err != nil {
			return err
		}

		for _, l := range a.limits[1:] {
			if _, err := tx.ExecContext(ctx, s.rebind("UPDATE attempts SET failed = failed - 1 WHERE key = ?1"), l.key); err != nil {
				return err
			}
		}

		return s.insertSession(ctx, tx, a.session, a.username, a.at, a.until)
	})
	if err == nil && wait == 0 && !valid {
		err = errBadCredentials
	}

	return wait, err
}

// recordFailure counts one failure for a key. If that exceeds the limit, it returns how long the
// key stays blocked.
func (s *sqlStore) recordFailure(ctx context.Context, tx *sql.Tx, l attemptLimit, now time.Time) (wait time.Duration, err error) {
	if _, err := tx.ExecContext(ctx, s.rebind("DELETE FROM attempts WHERE until <= ?1"), now.Unix()); err != nil {
		return 0, err
	}
	var failed, until int64
	err = tx.QueryRowContext(ctx, s.rebind(`INSERT INTO attempts VALUES (?1, 1, ?2)
		ON CONFLICT (key) DO UPDATE SET failed = attempts.failed + 1 RETURNING failed, until`), l.key, now.Add(l.window).Unix()).Scan(&failed, &until)
	if err != nil || failed <= l.maxFailures {
		return 0, err
	}
	return time.Unix(until, 0).Sub(now), nil
}

func (s *sqlStore) insertSession(ctx context.Context, tx *sql.Tx, hash, username string, now, until time.Time) error {
	if _, err := tx.ExecContext(ctx, s.rebind("DELETE FROM sessions WHERE until <= ?1"), now.Unix()); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, s.rebind("INSERT INTO sessions VALUES (?1, ?2, ?3)"), hash, username, until.Unix())
	return err
}

func (s *sqlStore) addSession(ctx context.Context, hash, username string, now, until time.Time) error {
	return s.writeTx(ctx, func(tx *sql.Tx) error { return s.insertSession(ctx, tx, hash, username, now, until) })
}

func (s *sqlStore) sessionUser(ctx context.Context, hash string, now time.Time) (username string, err error) {
	err = s.db.QueryRowContext(ctx, s.rebind("SELECT username FROM sessions WHERE hash = ?1 AND until > ?2"), hash, now.Unix()).Scan(&username)
	return username, mapNoRows(err)
}

func (s *sqlStore) removeSession(ctx context.Context, hash string) error {
	return s.exec(ctx, nil, "DELETE FROM sessions WHERE hash = ?1", hash)
}

// resolveName returns the stored user or category name that equals name or is Unicode-equivalent to
// it (Unicode TR 15). If there is none, it returns name.
func (s *sqlStore) resolveName(ctx context.Context, in nameTable, name string) (string, error) {
	forms := unicodeForms(name)
	if len(forms) == 1 {
		return name, nil
	}
	placeholders, args := inClause(forms)
	stored, err := scanStrings(s.db.QueryContext(ctx,
		s.rebind("SELECT name FROM "+string(in)+" WHERE name IN ("+placeholders+")"), args...))
	if err != nil {
		return "", err
	}
	for _, f := range forms {
		if slices.Contains(stored, f) {
			return f, nil
		}
	}
	return name, nil
}

// equalHashes compares hex hashes, ignoring case. It does not run in constant time, because
// sign-ins are rate-limited.
func equalHashes(a, b string) bool { return strings.EqualFold(a, b) }
