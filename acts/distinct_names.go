package acts

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// maxNameLength is the length in characters of the longest new name, with accounts. Every visitor
// downloads the names of all categories.
const maxNameLength = 100

// checkNameLength rejects a new name that is too long, if accounts are enabled.
func (s *Service) checkNameLength(field, name string) error {
	if n := utf8.RuneCountInString(name); s.accounts && n > maxNameLength {
		return badRequest("%s: the name has %d characters; choose one with at most %d", field, n, maxNameLength)
	}
	return nil
}

// similarNameError means that a new name differs from an existing one only by what foldName removes.
type similarNameError struct{ existing string }

func (e *similarNameError) Error() string {
	return fmt.Sprintf("%.100q exists already, and names must differ by more than case or spacing", e.existing)
}

// foldName returns the same string for names that differ only by case, Unicode normalization,
// invisible characters or the amount of white space.
func foldName(name string) string {
	visible := strings.Map(func(r rune) rune {
		if unicode.In(r, unicode.Cf, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector) {
			return -1
		}
		return r
	}, name)

	words := strings.Join(strings.Fields(visible), " ")
	return norm.NFD.String(cases.Fold().String(norm.NFD.String(words)))
}

type querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// rejectSimilar returns errExists if a column contains name, or a similarNameError if it contains
// a name that foldName makes the same.
func (s *sqlStore) rejectSimilar(ctx context.Context, q querier, table, column, name string) error {
	// Both databases agree on the case of ASCII only, so other names, and oddly spaced ones, are compared here.
	query := fmt.Sprintf(`SELECT DISTINCT %[2]s FROM %[1]s
		WHERE lower(%[2]s) IN (?1, ?2) OR length(%[2]s) <> octet_length(%[2]s)
		OR %[2]s <> trim(replace(%[2]s, '  ', ' '))`, table, column)
	folded := foldName(name)

	rows, err := q.QueryContext(ctx, s.rebind(query), folded, strings.ToLower(name))
	return forEachRow(rows, err, func() error {
		var existing string
		if err := rows.Scan(&existing); err != nil {
			return err
		}

		if existing == name {
			return errExists
		}
		if foldName(existing) == folded {
			return &similarNameError{existing}
		}
		return nil
	})
}

func (s *sqlStore) rejectAuthorName(ctx context.Context, username string) error {
	return s.rejectSimilar(ctx, s.db, "acts", "username", username)
}

// insertDistinct runs a statement that inserts name and value, unless the table has that name or a similar one.
func (s *sqlStore) insertDistinct(ctx context.Context, table nameTable, statement, name string, value any) error {
	return s.writeTx(ctx, func(tx *sql.Tx) error {
		// Locking this one row makes concurrent insertions see each other.
		if _, err := tx.ExecContext(ctx, "UPDATE store SET id = id"); err != nil {
			return err
		}
		if err := s.rejectSimilar(ctx, tx, string(table), "name", name); err != nil {
			return err
		}

		r, err := tx.ExecContext(ctx, s.rebind(statement), name, value)
		return requireRowAffected(r, err, errExists)
	})
}

func (s *sqlStore) addDistinctUser(ctx context.Context, name, password string) error {
	return s.insertDistinct(ctx, usersTable, insertUser, name, password)
}

func (s *sqlStore) addDistinctCategory(ctx context.Context, name string) error {
	return s.insertDistinct(ctx, categoriesTable, insertCategory, name, newVersion())
}
