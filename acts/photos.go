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
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"orch/agent/lib/disk"
	"orch/agent/lib/objects"
)

// photoStore stores photos in a directory, a bucket or PostgreSQL. In a directory or bucket it uses
// the database's ID as a prefix, and leaves everything else alone. Keys are never reused for other
// content, so deleting and adding an act with the same ID cannot conflict, and cached photos are
// never stale.
type photoStore struct {
	blobs blobStore // scoped to the database's ID
	dir   string    // set for a directory, so that a photo can be synced before its act is added
	cache *lruCache
}

// blobStore stores photos by key. A missing key yields fs.ErrNotExist.
type blobStore interface {
	Put(ctx context.Context, key, contentType string, body []byte) error
	Open(ctx context.Context, key string) (r io.ReadSeekCloser, size int64, err error)
	List(ctx context.Context, prefix string) iter.Seq2[objects.Object, error]
	Delete(ctx context.Context, key string) error
}

// cacheSize is how many bytes of photos and thumbnails a process caches. A page of small photos is
// read far more often than it changes.
const cacheSize = 48 << 20

// maxCachedPhotoSize is the size in bytes of the largest photo that is cached. A client holds a
// cached photo in memory until it has read all of it, so larger ones are streamed from storage.
const maxCachedPhotoSize = maxInMemory

// openConfiguredPhotos opens the photo storage that c selects for the database s.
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
	databaseID, err := s.databaseID(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the database ID: %w", err)
	}
	return openPhotos(ctx, location, databaseID)
}

// openPhotos opens file:///DIR or s3://BUCKET?region=REGION, with databaseID as the prefix. S3
// credentials come from the environment, the AWS configuration files or the instance role.
func openPhotos(ctx context.Context, location, databaseID string) (*photoStore, error) {
	p := &photoStore{cache: newLRUCache(cacheSize)}
	u, err := url.Parse(location)
	const form = "expected file:///DIR, s3://BUCKET?region=REGION or, with PostgreSQL, " + PhotosInDatabase
	switch {
	case err != nil: // err quotes the whole URL, which may contain a secret
		return nil, errors.New("--photos: invalid URL; " + form)
	case u.User != nil: // may be a secret, so keep it out of the error
		u.User = nil
		return nil, fmt.Errorf("--photos %q: remove the credentials before the @; %s; S3 credentials come from the environment, the AWS configuration files or the instance role", u, form)
	case u.Scheme != "file" && u.Scheme != "s3":
		return nil, fmt.Errorf("--photos %q: %s", location, form)
	}

	if u.Scheme == "file" {
		p.dir = filepath.Join(u.Path, databaseID)
		if p.blobs, err = objects.OpenDirectory(p.dir); err == nil {
			err = disk.SyncStrict(filepath.Dir(p.dir))
		}
	} else {
		var bucket *objects.S3
		if bucket, err = objects.OpenS3(ctx, location); err == nil {
			p.blobs = bucket.WithPrefix(databaseID + "/")
		}
	}
	if err != nil {
		return nil, fmt.Errorf("--photos %q: %w", location, err)
	}

	return p, nil
}

// newPhotoKey returns a key of 128 random bits. The first byte selects one of 256 directories.
func newPhotoKey() string {
	b := make([]byte, 16)
	crand.Read(b) // never fails (crypto/rand)
	k := hex.EncodeToString(b)
	return k[:2] + "/" + k[2:]
}

// put stores a photo durably: once it returns nil, the photo survives a power failure.
func (p *photoStore) put(ctx context.Context, key, contentType string, body []byte) error {
	if err := p.blobs.Put(ctx, key, contentType, body); err != nil {
		p.blobs.Delete(context.WithoutCancel(ctx), key) // the write may have succeeded despite the error
		return fmt.Errorf("store photo: %w", err)
	}
	if p.dir == "" {
		return nil
	}
	path := filepath.Join(p.dir, filepath.FromSlash(key))
	for _, x := range []string{path, filepath.Dir(path), p.dir} { // each may be a new entry in the next
		if err := disk.SyncStrict(x); err != nil {
			return errors.Join(fmt.Errorf("store photo: %w", err), p.blobs.Delete(context.WithoutCancel(ctx), key))
		}
	}
	return nil
}

// get returns a small photo as a byte slice, which it caches, and a larger one as a reader. It
// returns errNotFound if the photo has been deleted.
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

	if size < x.Size { // otherwise the truncated photo would look complete
		reader.Close()
		return nil, nil, fmt.Errorf("read photo: got %d of %d bytes: %w", size, x.Size, io.ErrUnexpectedEOF)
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

// readAll reads a photo of any size into memory.
func (p *photoStore) readAll(ctx context.Context, x photo) ([]byte, error) {
	b, reader, err := p.get(ctx, x)
	if err != nil || reader == nil {
		return b, err
	}
	defer reader.Close()
	b = make([]byte, x.Size)
	_, err = io.ReadFull(reader, b)
	if errors.Is(err, fs.ErrNotExist) { // deleted from the database while it was being read
		return nil, errNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("read photo: %w", err)
	}
	return b, nil
}

// maxInlineDeletes is how many photos a request to delete a category or a user removes. The
// sweeper removes the rest.
const maxInlineDeletes = 200

// etag returns the photo's ETag, which changes whenever its content does.
func (p photo) etag() string { return strings.ReplaceAll(p.Key, "/", "") }

// remove deletes the photos of deleted acts. Any that it fails to delete are left for the sweeper.
func (p *photoStore) remove(ctx context.Context, log *slog.Logger, keys ...string) {
	for _, key := range keys {
		if err := p.blobs.Delete(context.WithoutCancel(ctx), key); err != nil && !errors.Is(err, fs.ErrNotExist) {
			log.Warn("failed to delete photo; leaving it for the sweeper", "reason", err)
			return
		}
	}
}

const (
	// sweepGrace is the minimum age of an orphaned photo before it is deleted. An upload takes only
	// seconds.
	sweepGrace = time.Hour
	// sweepInterval is how often each process looks for orphaned photos.
	sweepInterval = 30 * time.Minute
	// maxFirstSweepDelay is the longest delay before the first sweep. It is short because a process
	// may not live for a whole interval. The delay is random so that processes that start together
	// do not sweep together.
	maxFirstSweepDelay = time.Minute
	// sweepBatch is how many keys are looked up per query.
	sweepBatch = 200
)

// photoKeyRE matches keys in the directories that newPhotoKey uses. Other objects are not ours to
// delete.
var photoKeyRE = regexp.MustCompile(`^[0-9a-f]{2}/`)

// sweep deletes photos that are older than grace and belong to no act. They are left by interrupted
// uploads and failed deletes.
func (p *photoStore) sweep(ctx context.Context, s store, now time.Time, grace time.Duration) (removed int, err error) {
	var batch []string
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}

		referenced, err := s.referencedPhotos(ctx, batch)
		if err != nil {
			return err
		}

		for _, key := range batch {
			if referenced[key] {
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

// runSweeper deletes orphaned photos periodically until ctx is done.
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
			s.log.Error("failed to sweep orphaned photos; retrying in "+sweepInterval.String(), "reason", err)
		case n > 0:
			s.log.Info("deleted orphaned photos", "count", n)
		}
	}
}
