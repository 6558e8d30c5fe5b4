package acts

import (
	"context"
	"database/sql"
	"errors"
	"time"
)

// errPasswordChanged means that the stored password is no longer the one that the caller has read.
var errPasswordChanged = errors.New("the stored password has changed")

func (s *sqlStore) storedPassword(ctx context.Context, username string) (stored string, err error) {
	err = s.db.QueryRowContext(ctx, s.rebind("SELECT password FROM users WHERE name = ?1"), username).Scan(&stored)
	return stored, mapNoRows(err)
}

func (s *sqlStore) hashesPasswords(ctx context.Context) (hashed bool, err error) {
	err = s.db.QueryRowContext(ctx, "SELECT hashed FROM password_storage").Scan(&hashed)
	return hashed, err
}

func (s *sqlStore) startHashing(ctx context.Context) error {
	return s.exec(ctx, nil, "UPDATE password_storage SET hashed = TRUE WHERE NOT hashed")
}

func (s *sqlStore) nextUnhashedUser(ctx context.Context, after string) (u user, err error) {
	const query = "SELECT name, password FROM users WHERE name > ?1 AND length(password) = ?2 ORDER BY name LIMIT 1"
	err = s.db.QueryRowContext(ctx, s.rebind(query), after, unhashedLength).Scan(&u.Username, &u.Password)
	return u, mapNoRows(err)
}

func (s *sqlStore) convertPassword(ctx context.Context, u user, hash string) error {
	return s.writeTx(ctx, func(tx *sql.Tx) error {
		if err := s.swapPassword(ctx, tx, u.Username, u.Password, hash); err != nil {
			return err
		}

		_, err := tx.ExecContext(ctx, "UPDATE password_storage SET remnants = TRUE WHERE NOT remnants")
		return err
	})
}

// swapPassword replaces a stored password and locks the user's row, or returns errPasswordChanged.
func (s *sqlStore) swapPassword(ctx context.Context, tx *sql.Tx, username, from, to string) error {
	const statement = "UPDATE users SET password = ?3 WHERE name = ?1 AND password = ?2"
	r, err := tx.ExecContext(ctx, s.rebind(statement), username, from, to)
	return requireRowAffected(r, err, errPasswordChanged)
}

func (s *sqlStore) changePassword(ctx context.Context, a signInAttempt, stored string) (wait time.Duration, err error) {
	return s.attemptTx(ctx, a, func(tx *sql.Tx) error {
		if err := s.swapPassword(ctx, tx, a.username, a.matched, stored); err != nil {
			return err
		}

		const statement = "DELETE FROM sessions WHERE username = ?1 AND hash <> ?2"
		_, err := tx.ExecContext(ctx, s.rebind(statement), a.username, a.session)
		return err
	})
}

func (s *sqlStore) resetPassword(ctx context.Context, username, stored string) error {
	return s.writeTx(ctx, func(tx *sql.Tx) error {
		// The tables are locked in the same order as by a sign-in.
		_, err := tx.ExecContext(ctx, s.rebind("DELETE FROM attempts WHERE key IN (?1, ?2)"),
			signInLimit(username).key, passwordLimit.userKey(username))
		if err != nil {
			return err
		}

		r, err := tx.ExecContext(ctx, s.rebind("UPDATE users SET password = ?2 WHERE name = ?1"), username, stored)
		if err := requireRowAffected(r, err, errNotFound); err != nil {
			return err
		}

		_, err = tx.ExecContext(ctx, s.rebind("DELETE FROM sessions WHERE username = ?1"), username)
		return err
	})
}

// eraseRemnants does nothing: PostgreSQL's files and its write-ahead log are out of a client's reach.
func (*postgresStore) eraseRemnants(context.Context) error { return nil }
