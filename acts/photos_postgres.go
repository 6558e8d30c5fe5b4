package acts

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"time"

	"golang.org/x/sync/semaphore"

	"orch/agent/aws/objects"
)

// PhotosInDatabase is the value of --photos that keeps them in the PostgreSQL itself.
const PhotosInDatabase = "database"

// deleteTimeout bounds what a client that has left does not end. What stays is swept.
const deleteTimeout = 5 * time.Second

// photoListPageSize is how many photos are listed at once.
const photoListPageSize = 1000

// postgresPhotoStore is a PostgreSQL as an album: a key is written once. No question holds a
// connection while a client reads, and none needs the one before it, so that a pooler may
// stand between.
type postgresPhotoStore struct {
	db    *sql.DB
	readAheadBudget *semaphore.Weighted // bytes that have come and wait for their readers
}

func newPostgresPhotoStore(db *sql.DB) *postgresPhotoStore { return &postgresPhotoStore{db, semaphore.NewWeighted(maxReadAhead)} }

// wrapNotExist is an error of a photo, with what it means.
func wrapNotExist(err error) error {
	if errors.Is(err, sql.ErrNoRows) {
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	return err
}

// List implements album. It asks for a page after the other, so that photos may be removed
// meanwhile.
func (b *postgresPhotoStore) List(ctx context.Context, prefix string) iter.Seq2[objects.Object, error] {
	return func(yield func(objects.Object, error) bool) {
		for after := ""; ; {
			var page []objects.Object
			rows, err := b.db.QueryContext(ctx, "SELECT key, at FROM photos WHERE key > $1 AND starts_with(key, $2) ORDER BY key LIMIT $3", after, prefix, photoListPageSize)
			err = forEachRow(rows, err, func() error {
				var x objects.Object
				err := rows.Scan(&x.Key, &x.At)
				page = append(page, x)
				return err
			})
			if err != nil {
				yield(objects.Object{}, err)
				return
			}
			for _, x := range page {
				if !yield(x, nil) {
					return
				}
			}
			if len(page) < photoListPageSize {
				return
			}
			after = page[len(page)-1].Key
		}
	}
}

// Delete implements album.
func (b *postgresPhotoStore) Delete(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	r, err := b.db.ExecContext(ctx, "WITH gone AS (DELETE FROM pieces WHERE photo = $1) DELETE FROM photos WHERE key = $1", key)
	return requireRowAffected(r, err, fs.ErrNotExist)
}
