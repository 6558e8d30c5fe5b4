package acts

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"strings"

	"github.com/pressly/goose/v3"
)

//go:embed migrations
var migrations embed.FS

// sqlStore is the implementation that SQLite and PostgreSQL share. Their statements differ only in
// the placeholder syntax.
type sqlStore struct {
	db *sql.DB
	// begin starts a write transaction.
	begin       func(ctx context.Context) (*sql.Tx, error)
	placeholder string // "?" or "$"
	// isForeignKeyError reports whether an error is due to a reference to a deleted category.
	isForeignKeyError func(error) bool
	// isTooLongError reports whether an error is due to a name that is too long for an index.
	isTooLongError func(error) bool
	// isDefiniteFailure reports whether a commit that failed with the error is known to have
	// changed nothing.
	isDefiniteFailure func(error) bool
}

// migrate brings the schema up to date. The caller must hold a lock that excludes other processes.
func (s *sqlStore) migrate(ctx context.Context, dialect goose.Dialect, dir string) error {
	files, err := fs.Sub(migrations, "migrations/"+dir)
	if err != nil {
		return err
	}
	p, err := goose.NewProvider(dialect, s.db, files)
	if err != nil {
		return fmt.Errorf("read migrations: %w", err)
	}

	applied, err := p.Up(ctx)
	if err != nil {
		return fmt.Errorf("migrate the database: %w", err)
	}

	if isNew := len(applied) == len(p.ListSources()); isNew { // so no older acts uses it
		return s.exec(ctx, nil, "UPDATE password_storage SET hashed = TRUE, remnants = FALSE")
	}
	return nil
}

// rebind converts the placeholders ?1, ?2 and so on to the database's syntax.
func (s *sqlStore) rebind(statement string) string {
	if s.placeholder == "?" {
		return statement
	}
	return strings.ReplaceAll(statement, "?", s.placeholder)
}

func (s *sqlStore) Close() error { return s.db.Close() }

// writeTx runs f in a write transaction.
func (s *sqlStore) writeTx(ctx context.Context, f func(*sql.Tx) error) error {
	tx, err := s.begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := f(tx); err != nil {
		return err
	}
	if err := tx.Commit(); err != nil && !s.isDefiniteFailure(err) {
		return fmt.Errorf("%w: %w", errOutcomeUnknown, err)
	} else if err != nil {
		return err
	}
	return nil
}

// requireRowAffected returns err if it is set, and errNoRow if the statement affected no rows.
func requireRowAffected(r sql.Result, err, errNoRow error) error {
	if err != nil {
		return err
	}
	n, err := r.RowsAffected()
	if err == nil && n == 0 {
		err = errNoRow
	}
	return err
}

func (s *sqlStore) exec(ctx context.Context, errNoRow error, statement string, args ...any) error {
	r, err := s.db.ExecContext(ctx, s.rebind(statement), args...)
	if err != nil && s.isTooLongError(err) {
		return errTooLong
	}
	if err != nil && !s.isDefiniteFailure(err) {
		return fmt.Errorf("%w: %w", errOutcomeUnknown, err)
	}
	return requireRowAffected(r, err, errNoRow)
}

const (
	insertUser     = "INSERT INTO users VALUES (?1, ?2) ON CONFLICT DO NOTHING"
	insertCategory = `INSERT INTO categories (name, version, ordinal)
		VALUES (?1, ?2, (SELECT coalesce(max(ordinal), 0) + 1 FROM categories)) ON CONFLICT DO NOTHING`
)

func (s *sqlStore) addUser(ctx context.Context, name, password string) error {
	return s.exec(ctx, errExists, insertUser, name, password)
}

func (s *sqlStore) removeUser(ctx context.Context, name string) error {
	return s.exec(ctx, errNotFound, "DELETE FROM users WHERE name = ?1", name)
}

func (s *sqlStore) databaseID(ctx context.Context) (id string, err error) {
	return id, s.db.QueryRowContext(ctx, "SELECT id FROM store").Scan(&id)
}

func (s *sqlStore) visitUsers(ctx context.Context, visit func(string) error) error {
	rows, err := s.db.QueryContext(ctx, "SELECT name FROM users ORDER BY name")
	return forEachRow(rows, err, func() error {
		var name string
		if err := rows.Scan(&name); err != nil {
			return err
		}
		return visit(name)
	})
}

// forEachRow calls visit for every row of a query, and closes rows.
func forEachRow(rows *sql.Rows, err error, visit func() error) error {
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := visit(); err != nil {
			return err
		}
	}
	return rows.Err()
}

// scanStrings returns the values of a single-column query. Use it only for small results.
func scanStrings(rows *sql.Rows, err error) (all []string, _ error) {
	err = forEachRow(rows, err, func() error {
		all = append(all, "")
		return rows.Scan(&all[len(all)-1])
	})
	return all, err
}

func (s *sqlStore) addCategory(ctx context.Context, name string) error {
	return s.exec(ctx, errExists, insertCategory, name, newVersion())
}

func (s *sqlStore) removeCategory(ctx context.Context, name, owner string, limit int) (photos []string, err error) {
	err = s.writeTx(ctx, func(tx *sql.Tx) error {
		// Lock the category's row first, so that no act is added concurrently.
		r, err := tx.ExecContext(ctx, s.rebind("UPDATE categories SET acts = 0 WHERE name = ?1"), name)
		if err = requireRowAffected(r, err, errNotFound); err != nil {
			return err
		}

		if owner != "" {
			var others bool
			if err := tx.QueryRowContext(ctx, s.rebind("SELECT EXISTS (SELECT 1 FROM acts WHERE category = ?1 AND username <> ?2)"), name, owner).Scan(&others); err != nil {
				return err
			}
			if others {
				return errNotOwner
			}
		}

		if photos, err = scanStrings(tx.QueryContext(ctx, s.rebind("SELECT photo FROM acts WHERE category = ?1 LIMIT ?2"), name, limit)); err != nil {
			return err
		}

		r, err = tx.ExecContext(ctx, s.rebind("DELETE FROM categories WHERE name = ?1"), name)
		return requireRowAffected(r, err, errNotFound)
	})

	return photos, err
}

// categoryOrder is an ORDER BY clause for the categories.
type categoryOrder string

const (
	byName      categoryOrder = "name"
	oldestFirst categoryOrder = "ordinal, acts DESC, name" // an older acts has recorded no order
)

func (s *sqlStore) visitCategories(ctx context.Context, order categoryOrder, visit func(string, int64) error) error {
	rows, err := s.db.QueryContext(ctx, "SELECT name, acts FROM categories ORDER BY "+string(order))
	return forEachRow(rows, err, func() error {
		var name string
		var n int64
		if err := rows.Scan(&name, &n); err != nil {
			return err
		}
		return visit(name, n)
	})
}

func mapNoRows(err error) error {
	if errors.Is(err, sql.ErrNoRows) {
		return errNotFound
	}
	return err
}

func (s *sqlStore) categorySize(ctx context.Context, category string) (n, version int64, err error) {
	err = s.db.QueryRowContext(ctx, s.rebind("SELECT acts, version FROM categories WHERE name = ?1"), category).Scan(&n, &version)
	return n, version, mapNoRows(err)
}

// newVersion returns a random version, so that versions do not repeat even if a category is
// recreated.
func newVersion() int64 { return rand.Int64() }

// touchCategory locks the category of an act, gives it a new version and adds delta to its number
// of acts. Transactions must lock the category before the act to avoid deadlocks.
func (s *sqlStore) touchCategory(ctx context.Context, tx *sql.Tx, id int64, delta int) (category string, err error) {
	err = tx.QueryRowContext(ctx, s.rebind("UPDATE categories SET acts = acts + ?2, version = ?3 WHERE name = (SELECT category FROM acts WHERE id = ?1) RETURNING name"),
		id, delta, newVersion()).Scan(&category)
	return category, mapNoRows(err)
}

func (s *sqlStore) countActs(ctx context.Context) (n int64, err error) {
	return n, s.db.QueryRowContext(ctx, "SELECT CAST(coalesce(sum(acts), 0) AS BIGINT) FROM categories").Scan(&n)
}

// longTextThreshold is the largest combined size of username and caption, in bytes, that the list
// query returns directly. A hundred such acts are smaller than one photo.
const longTextThreshold = 4 << 10

// selectNewestActs selects one page of a category, in index order. It does not read long texts.
const selectNewestActs = `SELECT id, timestamp, upvotes, photo, photo_type, photo_size, photo_bare,
	octet_length(username) + octet_length(caption),
	CASE WHEN octet_length(username) + octet_length(caption) <= ?4 THEN username END,
	CASE WHEN octet_length(username) + octet_length(caption) <= ?4 THEN caption END
	FROM acts WHERE category = ?1 ORDER BY at DESC, seq DESC LIMIT ?2 OFFSET ?3`

func (s *sqlStore) newestActs(ctx context.Context, category string, offset, limit int64) (out []act, err error) {
	rows, err := s.db.QueryContext(ctx, s.rebind(selectNewestActs), category, limit, offset, longTextThreshold)
	err = forEachRow(rows, err, func() error {
		a := act{Category: category}
		var username, caption sql.NullString
		if err := rows.Scan(&a.ID, &a.Timestamp, &a.Upvotes, &a.Photo.Key, &a.Photo.Type, &a.Photo.Size, &a.Photo.Sanitized, &a.LongText, &username, &caption); err != nil {
			return err
		}
		if caption.Valid {
			a.Username = username.String
			a.Caption = caption.String
			a.LongText = 0
		}
		out = append(out, a)
		return nil
	})
	return out, err
}

func (s *sqlStore) visitTexts(ctx context.Context, photos []string, visit func(photo, username, caption string) error) error {
	placeholders, args := inClause(photos)
	rows, err := s.db.QueryContext(ctx, s.rebind("SELECT photo, username, caption FROM acts WHERE photo IN ("+placeholders+")"), args...)
	return forEachRow(rows, err, func() error {
		var photo, username, caption string
		if err := rows.Scan(&photo, &username, &caption); err != nil {
			return err
		}
		return visit(photo, username, caption)
	})
}

// inClause returns the placeholders and arguments for an IN (…) clause.
func inClause(keys []string) (placeholders string, args []any) {
	for i, k := range keys {
		placeholders += fmt.Sprintf(", ?%d", i+1)
		args = append(args, k)
	}
	return strings.TrimPrefix(placeholders, ", "), args
}

func (s *sqlStore) addAct(ctx context.Context, a act, knownUser bool) (field string, err error) {
	err = s.writeTx(ctx, func(tx *sql.Tx) error {
		if !knownUser {
			var known bool
			if err := tx.QueryRowContext(ctx, s.rebind("SELECT EXISTS (SELECT 1 FROM users WHERE name = ?1)"), a.Username).Scan(&known); err != nil {
				return err
			}
			if !known {
				field = "username"
				return errNotFound
			}
		}

		r, err := tx.ExecContext(ctx, s.rebind("UPDATE categories SET acts = acts + 1, version = ?2 WHERE name = ?1"),
			a.Category, newVersion())
		if err = requireRowAffected(r, err, errNotFound); err != nil {
			field = "categoryName"
			return err
		}

		r, err = tx.ExecContext(ctx, s.rebind(`INSERT INTO acts (id, username, category, at, timestamp, caption, photo, photo_type, photo_size, photo_bare)
			VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10) ON CONFLICT (id) DO NOTHING`),
			a.ID, a.Username, a.Category, a.At.Unix(), a.Timestamp, a.Caption, a.Photo.Key, a.Photo.Type, a.Photo.Size, a.Photo.Sanitized)
		if err = requireRowAffected(r, err, errExists); err != nil {
			field = "actId"
		}

		return err
	})
	if err != nil && s.isForeignKeyError(err) {
		return "categoryName", errNotFound
	}

	return field, err
}

func (s *sqlStore) removeAct(ctx context.Context, id int64, owner string) (key string, err error) {
	err = s.writeTx(ctx, func(tx *sql.Tx) error {
		category, err := s.touchCategory(ctx, tx, id, -1)
		if err != nil {
			return err
		}
		err = mapNoRows(tx.QueryRowContext(ctx, s.rebind("DELETE FROM acts WHERE id = ?1 AND category = ?2 AND (CAST(?3 AS TEXT) = '' OR username = ?3) RETURNING photo"), id, category, owner).Scan(&key))
		if owner != "" && errors.Is(err, errNotFound) { // touchCategory found the act, so it has another owner
			return errNotOwner
		}
		return err
	})
	return key, err
}

func (s *sqlStore) upvote(ctx context.Context, id int64) error {
	return s.writeTx(ctx, func(tx *sql.Tx) error {
		category, err := s.touchCategory(ctx, tx, id, 0)
		if err != nil {
			return err
		}
		r, err := tx.ExecContext(ctx, s.rebind("UPDATE acts SET upvotes = upvotes + 1 WHERE id = ?1 AND category = ?2"), id, category)
		return requireRowAffected(r, err, errNotFound)
	})
}

func (s *sqlStore) photo(ctx context.Context, id int64) (p photo, err error) {
	err = s.db.QueryRowContext(ctx, s.rebind("SELECT photo, photo_type, photo_size, photo_bare FROM acts WHERE id = ?1"), id).
		Scan(&p.Key, &p.Type, &p.Size, &p.Sanitized)
	return p, mapNoRows(err)
}

func (s *sqlStore) setPhoto(ctx context.Context, id int64, old string, p photo) error {
	return s.writeTx(ctx, func(tx *sql.Tx) error {
		if _, err := s.touchCategory(ctx, tx, id, 0); err != nil {
			return err
		}
		r, err := tx.ExecContext(ctx,
			s.rebind("UPDATE acts SET photo = ?3, photo_size = ?4, photo_bare = ?5 WHERE id = ?1 AND photo = ?2"),
			id, old, p.Key, p.Size, p.Sanitized)
		return requireRowAffected(r, err, errNotFound)
	})
}

func (s *sqlStore) referencedPhotos(ctx context.Context, keys []string) (map[string]bool, error) {
	placeholders, args := inClause(keys)
	referenced, err := scanStrings(s.db.QueryContext(ctx, s.rebind("SELECT photo FROM acts WHERE photo IN ("+placeholders+")"), args...))
	out := map[string]bool{}
	for _, k := range referenced {
		out[k] = true
	}
	return out, err
}
