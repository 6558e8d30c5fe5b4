package acts

import (
	"context"
	"database/sql"
)

// byUser selects the acts of the user ?1. The index covers only the first 64 characters of a name.
const byUser = "substr(username, 1, 64) = substr(CAST(?1 AS TEXT), 1, 64) AND username = ?1"

func (s *sqlStore) hasActsByUser(ctx context.Context, username string) (found bool, err error) {
	query := s.rebind("SELECT EXISTS (SELECT 1 FROM acts WHERE " + byUser + ")")
	err = s.db.QueryRowContext(ctx, query, username).Scan(&found)
	return found, err
}

func (s *sqlStore) removeUserAndActs(ctx context.Context, name string) (photos []string, err error) {
	err = s.writeTx(ctx, func(tx *sql.Tx) error {
		r, err := tx.ExecContext(ctx, s.rebind("DELETE FROM users WHERE name = ?1"), name)
		if err := requireRowAffected(r, err, errNotFound); err != nil {
			return err
		}

		photos, err = s.deleteActsByUser(ctx, tx, name)
		return err
	})
	return photos, err
}

func (s *sqlStore) removeActsByUser(ctx context.Context, name string) (photos []string, err error) {
	err = s.writeTx(ctx, func(tx *sql.Tx) error {
		photos, err = s.deleteActsByUser(ctx, tx, name)
		return err
	})
	return photos, err
}

// deleteActsByUser locks the categories in order, and each before its acts, to avoid deadlocks.
func (s *sqlStore) deleteActsByUser(ctx context.Context, tx *sql.Tx, name string) (photos []string, err error) {
	const (
		selectCategories = "SELECT DISTINCT category FROM acts WHERE " + byUser + " ORDER BY category"
		lockCategory     = "UPDATE categories SET version = ?2 WHERE name = ?1"
		deleteActs       = "DELETE FROM acts WHERE " + byUser + " AND category = ?2 RETURNING photo"
		subtractActs     = "UPDATE categories SET acts = acts - ?2 WHERE name = ?1"
	)

	categories, err := scanStrings(tx.QueryContext(ctx, s.rebind(selectCategories), name))
	if err != nil {
		return nil, err
	}

	for _, category := range categories {
		if _, err := tx.ExecContext(ctx, s.rebind(lockCategory), category, newVersion()); err != nil {
			return nil, err
		}

		keys, err := scanStrings(tx.QueryContext(ctx, s.rebind(deleteActs), name, category))
		if err != nil {
			return nil, err
		}
		photos = append(photos, keys...)

		if _, err := tx.ExecContext(ctx, s.rebind(subtractActs), category, len(keys)); err != nil {
			return nil, err
		}
	}

	return photos, nil
}
