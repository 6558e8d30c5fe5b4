package acts

import (
	"context"
	"database/sql"
	"errors"
	"time"
)

// attemptLimit limits the failed sign-ins, or the writes, for one key within a time window. Pass a
// user's limit before that of an address, to avoid deadlocks.
type attemptLimit struct {
	key         string
	maxAttempts int64
	window      time.Duration
}

func (s *sqlStore) countAttempt(ctx context.Context, limits []attemptLimit, now time.Time) (time.Duration, error) {
	return s.limitedTx(ctx, limits, now, func(*sql.Tx) error { return nil })
}

// limitedTx counts an attempt, and runs f in the same transaction. If the attempt exceeds a limit,
// it returns how long to wait instead.
func (s *sqlStore) limitedTx(
	ctx context.Context, limits []attemptLimit, now time.Time, f func(*sql.Tx) error,
) (wait time.Duration, err error) {
	// This locks the rows of other keys, which could deadlock inside the transaction.
	if _, err := s.db.ExecContext(ctx, s.rebind("DELETE FROM attempts WHERE until <= ?1"), now.Unix()); err != nil {
		return 0, err
	}

	err = s.writeTx(ctx, func(tx *sql.Tx) error {
		for _, l := range limits {
			if wait, err = s.incrementAttempts(ctx, tx, l, now); err != nil || wait > 0 {
				return err
			}
		}
		return f(tx)
	})
	return wait, err
}

// incrementAttempts counts one attempt for a key. If that exceeds the limit, it returns how long the
// key stays blocked.
func (s *sqlStore) incrementAttempts(
	ctx context.Context, tx *sql.Tx, l attemptLimit, now time.Time,
) (time.Duration, error) {
	const statement = `INSERT INTO attempts VALUES (?1, 1, ?2)
		ON CONFLICT (key) DO UPDATE SET failed = attempts.failed + 1 RETURNING failed, until`

	var attempts, until int64
	err := tx.QueryRowContext(ctx, s.rebind(statement), l.key, now.Add(l.window).Unix()).Scan(&attempts, &until)
	if err != nil || attempts <= l.maxAttempts {
		return 0, err
	}
	return time.Unix(until, 0).Sub(now), nil
}

func (s *sqlStore) blockedFor(ctx context.Context, limits []attemptLimit, now time.Time) (time.Duration, error) {
	const query = "SELECT until FROM attempts WHERE key = ?1 AND failed >= ?2 AND until > ?3"
	for _, l := range limits {
		var until int64
		err := s.db.QueryRowContext(ctx, s.rebind(query), l.key, l.maxAttempts, now.Unix()).Scan(&until)
		if errors.Is(err, sql.ErrNoRows) {
			continue
		}
		if err != nil {
			return 0, err
		}
		return time.Unix(until, 0).Sub(now), nil
	}
	return 0, nil
}
