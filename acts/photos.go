package acts

import (
	"context"
	crand "crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"orch/agent/aws/objects"
)

// photoStore keeps the bytes of photos, in a folder or a bucket, below the name of their
// database: what else is there belongs to others; or in the database itself. A photo has a key of its own that is
// never used for other bytes, so that what is removed and what is added under one act's
// number never meet, and what is cached is never stale.
type photoStore struct {
	blobs blobStore // what is below the name of the database
	dir   string    // the folder where it is one, to make a photo last before its act does; else empty
	cache *lruCache
}

// blobStore has photos by their keys. One that is not there is fs.ErrNotExist.
type blobStore interface {
	Put(ctx context.Context, key, contentType string, body []byte) error
	Open(ctx context.Context, key string) (r io.ReadSeekCloser, size int64, err error)
	List(ctx context.Context, prefix string) iter.Seq2[objects.Object, error]
	Delete(ctx context.Context, key string) error
}

// cacheSize is how many bytes of photos and thumbnails a process keeps: a page of
// small ones is read a thousand times for each time that it changes.
const cacheSize = 48 << 20

// maxCachedPhotoSize is the largest that is kept, in bytes: each client that reads it holds it
// in memory until the end. A larger one comes from the bucket piece by piece.
const maxCachedPhotoSize = maxInMemory

// openConfiguredPhotos a database are where the config says.
func openConfiguredPhotos(ctx context.Context, c Config, s store) (*photoStore, error) {
	if db, ok := s.(*postgresStore); ok && c.Photos == PhotosInDatabase {
		return &photoStore{cache: newLRUCache(cacheSize), blobs: newPostgresPhotoStore(db.db)}, nil
	}
	location := c.Photos
	if location == "" {
		abs, err := filepath.Abs(filepath.Join(c.Data, "photos"))
		if err != nil {
			return nil, err
		}
		location = "file://" + abs
	}
	dbName, err := s.databaseID(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the database's name: %w", err)
	}
	return openPhotos(ctx, location, dbName)
}

// openPhotos opens file:///FOLDER or s3://BUCKET?region=REGION, and of it what is below
// the name of the database; credentials of S3 come from the environment, the AWS files
// or the machine's role.
func openPhotos(ctx context.Context, location, dbName string) (*photoStore, error) {
	p := &photoStore{cache: newLRUCache(cacheSize)}
	u, err := url.Parse(location)
	const form = "write it as file:///FOLDER, s3://BUCKET?region=REGION or, with a PostgreSQL, " + PhotosInDatabase
	switch {
	case err != nil: // the error repeats all of it
		return nil, errors.New("--photos: is no URL; " + form)
	case u.User != nil: // perhaps a secret, which no error repeats
		u.User = nil
		return nil, fmt.Errorf("--photos %q: leave out what was before the @, and %s; credentials of S3 come from the environment, the AWS files or the machine's role", u, form)
	case u.Scheme != "file" && u.Scheme != "s3":
		return nil, fmt.Errorf("--photos %q: %s", location, form)
	}
	if u.Scheme == "file" {
		p.dir = filepath.Join(u.Path, dbName)
		if p.blobs, err = objects.OpenFolder(p.dir); err == nil {
			err = syncPath(filepath.Dir(p.dir))
		}
	} else {
		var all *objects.S3
		if all, err = objects.OpenS3(ctx, location); err == nil {
			p.blobs = all.Below(dbName + "/")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("--photos %q: %w", location, err)
	}
	return p, nil
}

// newPhotoKey is 128 random bits, below one of 256 folders.
func newPhotoKey() string {
	b := make([]byte, 16)
	crand.Read(b) // never fails (crypto/rand)
	k := hex.EncodeToString(b)
	return k[:2] + "/" + k[2:]
}

// put stores a photo for good: when it returns nil it outlives a power cut.
func (p *photoStore) put(ctx context.Context, key, contentType string, body []byte) error {
	if err := p.blobs.Put(ctx, key, contentType, body); err != nil {
		p.blobs.Delete(context.WithoutCancel(ctx), key) // it may be there although the answer got lost
		return fmt.Errorf("store photo: %w", err)
	}
	if p.dir == "" {
		return nil
	}
	path := filepath.Join(p.dir, filepath.FromSlash(key))
	for _, x := range []string{path, filepath.Dir(path), p.dir} { // each may be new in the next
		if err := syncPath(x); err != nil {
			return errors.Join(fmt.Errorf("store photo: %w", err), p.blobs.Delete(context.WithoutCancel(ctx), key))
		}
	}
	return nil
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// get returns a small photo from memory or keeps it there; a larger one only as a
// reader. errNotFound: it has been removed.
func (p *photoStore) get(ctx context.Context, x photo) (data []byte, r io.ReadSeekCloser, err error) {
	if e, ok := p.cache.get(x.Key); ok {
		return e.body, nil, nil
	}
	reader, size, err := p.blobs.Open(ctx, x.Key)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, errNotFound
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read photo: %w", err)
	}
	if size < x.Size { // else what there is of it would look whole
		reader.Close()
		return nil, nil, fmt.Errorf("read photo: it has %d bytes of %d: %w", size, x.Size, io.ErrUnexpectedEOF)
	}
	if x.Size > maxCachedPhotoSize {
		return nil, reader, nil
	}
	defer reader.Close()
	b := make([]byte, x.Size)
	if _, err := io.ReadFull(reader, b); err != nil {
		return nil, nil, fmt.Errorf("read photo: %w", err)
	}
	p.cache.put(x.Key, b, nil)
	return b, nil, nil
}

// readAll reads a photo into memory, however large it is.
func (p *photoStore) readAll(ctx context.Context, x photo) ([]byte, error) {
	b, reader, err := p.get(ctx, x)
	if err != nil || reader == nil {
		return b, err
	}
	defer reader.Close()
	b = make([]byte, x.Size)
	_, err = io.ReadFull(reader, b)
	if errors.Is(err, fs.ErrNotExist) { // removed from the database meanwhile
		return nil, errNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("read photo: %w", err)
	}
	return b, nil
}

// maxInlineDeletes is how many photos of a category a request removes itself; the sweeper takes
// the rest.
const maxInlineDeletes = 200

// etag of a photo, for browsers: another one for other bytes.
func (x photo) etag() string { return strings.ReplaceAll(x.Key, "/", "") }

// remove drops photos whose acts are gone. One that stays is the sweeper's.
func (p *photoStore) remove(ctx context.Context, log *slog.Logger, keys ...string) {
	for _, key := range keys {
		if err := p.blobs.Delete(context.WithoutCancel(ctx), key); err != nil && !errors.Is(err, fs.ErrNotExist) {
			log.Warn("photo stays until it is swept", "reason", err)
			return
		}
	}
}

const (
	// sweepGrace is how old a photo without an act must be: an upload takes seconds.
	sweepGrace = time.Hour
	// sweepInterval is how often one process looks for them.
	sweepInterval = 30 * time.Minute
	// maxFirstSweepDelay is the latest that a process looks for the first time: soon, for it may
	// not live for an interval, but not all that start at once in the same second.
	maxFirstSweepDelay = time.Minute
	// sweepBatch is how many keys are asked for at once.
	sweepBatch = 200
)

// photoKeyRE is what lies in a folder of newPhotoKey's. Whatever else is put beside them is somebody else's.
var photoKeyRE = regexp.MustCompile(`^[0-9a-f]{2}/`)

// sweep removes photos older than grace that no act has: what an upload that was cut
// off has left, and what could not be removed with its act.
func (p *photoStore) sweep(ctx context.Context, s store, now time.Time, grace time.Duration) (removed int, err error) {
	var batch []string
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		have, err := s.referencedPhotos(ctx, batch)
		if err != nil {
			return err
		}
		for _, key := range batch {
			if have[key] {
				continue
			}
			if err := p.blobs.Delete(ctx, key); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			removed++
		}
		batch = batch[:0]
		return nil
	}
	for o, err := range p.blobs.List(ctx, "") {
		if err != nil {
			return removed, fmt.Errorf("list photos: %w", err)
		}
		if now.Sub(o.At) < grace || !photoKeyRE.MatchString(o.Key) {
			continue
		}
		if batch = append(batch, o.Key); len(batch) == sweepBatch {
			if err := flush(); err != nil {
				return removed, err
			}
		}
	}
	return removed, flush()
}

// runSweeper runs until ctx ends.
func (s *Service) runSweeper(ctx context.Context) error {
	next := time.NewTimer(rand.N(s.maxFirstSweepDelay))
	defer next.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-next.C:
			next.Reset(sweepInterval)
		}
		n, err := s.photos.sweep(ctx, s.store, time.Now(), sweepGrace)
		switch {
		case err != nil && ctx.Err() == nil:
			s.log.Error("photos not swept; tried again in "+sweepInterval.String(), "reason", err)
		case n > 0:
			s.log.Info("photos without an act removed", "count", n)
		}
	}
}
