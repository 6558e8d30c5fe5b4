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

	"orch/agent/lib/objects"
)

// PhotosInDatabase is the value of --photos that stores photos in PostgreSQL.
const PhotosInDatabase = "database"

// deleteTimeout limits a delete, which is not cancelled when the client disconnects. The sweeper
// removes any photo that is left behind.
const deleteTimeout = 5 * time.Second

// photoListPageSize is the number of photos that List fetches per query.
const photoListPageSize = 1000

// postgresPhotoStore is a blobStore in PostgreSQL. Each key is written once. No query holds a
// connection while a client reads or depends on an earlier query, so the store works behind a
// connection pooler.
type postgresPhotoStore struct {
	db              *sql.DB
	readAheadBudget *semaphore.Weighted // bytes fetched but not yet read by clients
}

func newPostgresPhotoStore(db *sql.DB) *postgresPhotoStore {
	return &postgresPhotoStore{db, semaphore.NewWeighted(maxReadAhead)}
}

// wrapNotExist maps sql.ErrNoRows to fs.ErrNotExist.
func wrapNotExist(err error) error {
	if errors.Is(err, sql.ErrNoRows) {
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	return err
}

// List implements blobStore. It fetches one page at a time, so the caller may delete photos while
// it iterates.
func (s *postgresPhotoStore) List(ctx context.Context, prefix string) iter.Seq2[objects.Object, error] {
	return func(yield func(objects.Object, error) bool) {
		for after := ""; ; {
			var page []objects.Object
			rows, err := s.db.QueryContext(ctx,
				"SELECT key, at FROM photos WHERE key > $1 AND starts_with(key, $2) ORDER BY key LIMIT $3",
				after, prefix, photoListPageSize)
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

// Delete implements blobStore.
func (s *postgresPhotoStore) Delete(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()
	r, err := s.db.ExecContext(ctx, "WITH gone AS (DELETE FROM pieces WHERE photo = $1) DELETE FROM photos WHERE key = $1", key)
	return requireRowAffected(r, err, fs.ErrNotExist)
}
