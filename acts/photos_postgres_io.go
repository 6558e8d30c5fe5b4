package acts

import (
	"context"
	"database/sql"
	"io"

	"github.com/jackc/pgx/v5/pgtype"

	"orch/agent/lib/objects"
)

const (
	// pieceSize is how many bytes of a photo are stored per row. Most photos from the web page fit
	// in one piece, and only a few pieces are in memory while a large photo is stored.
	pieceSize = 512 << 10
	// minReadAhead is the smallest number of bytes fetched per query. A slow client holds that much
	// in memory, as it does for a cached photo. Readers fetch a whole piece instead as long as they
	// hold less than maxReadAhead in total.
	minReadAhead = maxInMemory
	maxReadAhead = 16 << 20
)

// pieceWriter stores a photo in one transaction, or in a single statement if it is smaller than a
// piece.
type pieceWriter struct {
	ctx     context.Context
	store   *postgresPhotoStore
	key     string
	tx      *sql.Tx // started with the first full piece
	pending []byte  // less than one piece
	size    int64   // bytes stored, excluding pending
	err     error   // first error; nothing is committed after it
}

func (s *postgresPhotoStore) newWriter(ctx context.Context, key string) *pieceWriter {
	return &pieceWriter{ctx: ctx, store: s, key: key, pending: []byte{}}
}

// Put implements blobStore. The content type is ignored because it is stored with the act.
func (s *postgresPhotoStore) Put(ctx context.Context, key, _ string, body []byte) error {
	w := s.newWriter(ctx, key)
	w.Write(body) // Close returns any error
	return w.Close()
}

func (w *pieceWriter) Write(p []byte) (n int, err error) {
	for n < len(p) {
		if len(w.pending) == 0 && len(p)-n >= pieceSize { // store a full piece without copying it
			if err := w.storePiece(p[n : n+pieceSize]); err != nil {
				return n, err
			}
			n += pieceSize
			continue
		}

		more := min(len(p)-n, pieceSize-len(w.pending))
		w.pending = append(w.pending, p[n:n+more]...)
		n += more
		if len(w.pending) == pieceSize {
			if err := w.storePiece(w.pending); err != nil {
				return n, err
			}
			w.pending = w.pending[:0]
		}
	}

	return n, nil
}

// storePiece inserts one piece.
func (w *pieceWriter) storePiece(piece []byte) (err error) {
	defer func() { w.err = err }()
	if w.tx == nil {
		if w.tx, err = w.store.db.BeginTx(w.ctx, nil); err != nil {
			return err
		}
	}
	_, err = w.tx.ExecContext(w.ctx, "INSERT INTO pieces VALUES ($1, $2, $3)", w.key, w.size, piece)
	w.size += int64(len(piece))
	return err
}

// Close commits the photo. If the context is cancelled, nothing is stored.
func (w *pieceWriter) Close() error {
	if w.tx == nil {
		if w.err != nil {
			return w.err
		}
		_, err := w.store.db.ExecContext(w.ctx,
			"WITH piece AS (INSERT INTO pieces VALUES ($1, 0, $2)) INSERT INTO photos VALUES ($1, $3)",
			w.key, w.pending, len(w.pending))
		return err
	}
	defer w.tx.Rollback()

	if w.err != nil {
		return w.err
	}

	if len(w.pending) > 0 {
		if err := w.storePiece(w.pending); err != nil {
			return err
		}
	}

	if _, err := w.tx.ExecContext(w.ctx, "INSERT INTO photos VALUES ($1, $2)", w.key, w.size); err != nil {
		return err
	}

	return w.tx.Commit()
}

// pieceReader reads a photo at the client's pace.
type pieceReader struct {
	ctx         context.Context
	store       *postgresPhotoStore
	key         string
	offset, end int64 // range that has not been fetched yet
	reserved    bool  // holds one piece of the read-ahead budget
	// buffered was fetched but not yet read. Scanning into a []byte would copy it twice.
	buffered pgtype.PreallocBytes
}

// Open implements blobStore. The first query returns all of a small photo.
func (s *postgresPhotoStore) Open(ctx context.Context, key string) (io.ReadSeekCloser, int64, error) {
	r, err := s.newReader(ctx, key, 0)
	if err != nil {
		return nil, 0, err
	}
	return objects.NewReader(r, r.end, func(from int64) (io.ReadCloser, error) { return s.newReader(ctx, key, from) }), r.end, nil
}

func (s *postgresPhotoStore) newReader(ctx context.Context, key string, from int64) (*pieceReader, error) {
	r := &pieceReader{ctx: ctx, store: s, key: key}
	err := s.db.QueryRowContext(ctx, "SELECT size, ("+selectPieceRange+") FROM photos WHERE key = $1", key, from, r.fetchSize(0)).Scan(&r.end, &r.buffered)
	if err != nil {
		r.release()
		return nil, wrapNotExist(err)
	}
	r.offset = from + int64(len(r.buffered))
	return r, nil
}

// selectPieceRange selects up to $3 bytes of photo $1 from offset $2, stopping at the end of that
// piece.
const selectPieceRange = "SELECT substr(bytes, CAST($2 - start AS INTEGER) + 1, CAST($3 AS INTEGER)) FROM pieces WHERE photo = $1 AND start <= $2 ORDER BY start DESC LIMIT 1"

// fetchSize returns how many bytes to fetch for a read of n bytes.
func (r *pieceReader) fetchSize(n int) int64 {
	if !r.reserved && n < pieceSize {
		r.reserved = r.store.readAheadBudget.TryAcquire(pieceSize)
	}
	if r.reserved {
		return pieceSize
	}
	return int64(max(n, minReadAhead))
}

func (r *pieceReader) release() {
	if r.reserved {
		r.store.readAheadBudget.Release(pieceSize)
	}
	r.buffered, r.reserved = nil, false
}

func (r *pieceReader) Read(p []byte) (int, error) {
	if len(r.buffered) == 0 && r.offset < r.end {
		err := r.store.db.QueryRowContext(r.ctx, selectPieceRange, r.key, r.offset, min(r.end-r.offset, r.fetchSize(len(p)))).Scan(&r.buffered)
		if err != nil {
			return 0, wrapNotExist(err)
		}
		r.offset += int64(len(r.buffered))
	}
	if len(r.buffered) == 0 {
		return 0, io.EOF
	}
	n := copy(p, r.buffered)
	if r.buffered = r.buffered[n:]; len(r.buffered) == 0 {
		r.release()
	}
	return n, nil
}

func (r *pieceReader) Close() error {
	r.release()
	return nil
}
