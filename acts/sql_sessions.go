package acts

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"
)

// errBadCredentials means that the password is wrong or the user does not exist.
var errBadCredentials = errors.New("incorrect username or password")

// signInAttempt is one attempt to use a password, which has been checked but not yet counted.
type signInAttempt struct {
	username  string
	matched   string         // the stored password if the client's matched it, and otherwise empty
	limits    []attemptLimit // that of the name first
	session   string         // hash of the session key
	at, until time.Time
}

func (s *sqlStore) signIn(ctx context.Context, a signInAttempt) (wait time.Duration, err error) {
	return s.attemptTx(ctx, a, func(tx *sql.Tx) error {
		// This locks the user's row, so that a concurrent change of the password ends the new session too.
		if err := s.swapPassword(ctx, tx, a.username, a.matched, a.matched); err != nil {
			return err
		}
		return s.insertSession(ctx, tx, a.session, a.username, a.at, a.until)
	})
}

// attemptTx counts an attempt, and runs onSuccess if its password matched. Otherwise it returns
// errBadCredentials, or a non-zero wait if a limit was reached.
func (s *sqlStore) attemptTx(
	ctx context.Context, a signInAttempt, onSuccess func(*sql.Tx) error,
) (wait time.Duration, err error) {
	wait, err = s.limitedTx(ctx, a.limits, a.at, func(tx *sql.Tx) error {
		if a.matched == "" {
			return nil // commit the failure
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

		return onSuccess(tx)
	})
	if err == nil && wait == 0 && a.matched == "" {
		err = errBadCredentials
	}

	return wait, err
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
