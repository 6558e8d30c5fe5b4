package bundles

import (
	"archive/tar"
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/singleflight"

	"orch/agent/lib/disk"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// gracePeriod is how long a bundle that no revision refers to is kept. It covers the time
	// between an upload and its apply.
	gracePeriod = time.Hour
	// syncInterval is the time between passes, which fetch missing bundles and remove unused ones.
	syncInterval = 5 * time.Second
	// downloadTimeout bounds a download from one node. It allows MaxSize at about 0.5 MiB/s.
	downloadTimeout = 2 * time.Minute
	// incomingPrefix starts the name of a file that is being received.
	incomingPrefix = ".incoming-"
	// diskReserve is the space that bundles leave free for the Raft log, which is on the same disk.
	diskReserve = 256 << 20
)

// ErrMissing means that no node that responds has a bundle.
var ErrMissing = errors.New("no reachable node has the content")

// Config configures a Store.
type Config struct {
	Dir  string
	Node string // this node's ID
	View func() *fsm.State
	// Download returns the archive that another node has.
	Download func(ctx context.Context, node, digest string) (io.ReadCloser, error)
	Logger   *slog.Logger
}

// Store keeps the bundles of one node, in files that only its owner can read.
type Store struct {
	cfg       Config
	downloads singleflight.Group
	failing   bool // the last pass failed; used by Run only
	// reserved is the disk space that has to stay free, including that for the archives being received.
	reserved atomic.Int64

	mu sync.Mutex
	// unusedSince is kept in memory, so that a node that starts with an old view removes nothing.
	unusedSince map[string]time.Time
}

// NewStore returns a store that follows the state once Run is called.
func NewStore(cfg Config) *Store {
	s := &Store{cfg: cfg, unusedSince: map[string]time.Time{}}
	s.reserved.Store(diskReserve)
	return s
}

func (s *Store) path(digest string) string { return filepath.Join(s.cfg.Dir, digest) }

func checkDigest(digest string) error {
	if !appspec.IsBundleDigest(digest) {
		return fmt.Errorf("%w: digest %.80q: expected sha256: and 64 hexadecimal digits", ErrInvalid, digest)
	}
	return nil
}

// keep restarts a bundle's grace period, and reports whether this node has it.
func (s *Store) keep(digest string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.unusedSince, digest)
	_, err := os.Stat(s.path(digest))
	return err == nil
}

// Put stores an archive durably, if it is valid and has that digest.
func (s *Store) Put(digest string, r io.Reader) error {
	if err := checkDigest(digest); err != nil {
		return err
	}
	if err := os.MkdirAll(s.cfg.Dir, 0o700); err != nil {
		return err
	}

	needed := s.reserved.Add(MaxSize)
	defer s.reserved.Add(-MaxSize)

	if err := checkFreeSpace(s.cfg.Dir, needed); err != nil {
		return err
	}

	f, err := os.CreateTemp(s.cfg.Dir, incomingPrefix)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()

	if _, err := io.Copy(f, io.LimitReader(r, MaxSize+1)); err != nil {
		return err
	}
	if _, err := verify(f, digest); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}

	s.keep(digest)
	if err := os.Rename(f.Name(), s.path(digest)); err != nil {
		return err
	}

	return disk.SyncStrict(s.cfg.Dir)
}

func checkFreeSpace(dir string, needed int64) error {
	fs, err := disk.Stat(dir)
	if err != nil {
		return err
	}
	if fs.Available < needed {
		return fmt.Errorf("%w: %s has %d MiB free, and needs %d MiB: free some space",
			syscall.ENOSPC, dir, fs.Available>>20, needed>>20)
	}
	return disk.CheckInodes(dir)
}

// verify checks an archive and its digest, and returns its permissions.
func verify(f *os.File, digest string) (p Permissions, err error) {
	hash := sha256.New()
	size, err := io.Copy(hash, io.NewSectionReader(f, 0, MaxSize+1))
	switch {
	case err != nil:
		return p, err
	case size > MaxSize:
		return p, ErrTooLarge
	case fmt.Sprintf("sha256:%x", hash.Sum(nil)) != digest:
		return p, fmt.Errorf("%w: the content does not have the digest %s", ErrInvalid, digest)
	}

	archive := bufio.NewReaderSize(io.NewSectionReader(f, 0, size), copyBufferSize)
	err = readEntries(archive, func(h *tar.Header, _ io.Reader) error {
		p.add(h)
		return nil
	})
	return p, err
}

// Open returns this node's archive of a bundle.
func (s *Store) Open(digest string) (*os.File, error) {
	if err := checkDigest(digest); err != nil {
		return nil, err
	}
	return os.Open(s.path(digest))
}

// Fetch downloads a bundle from another node, unless this node has it.
func (s *Store) Fetch(ctx context.Context, digest string) error {
	if err := checkDigest(digest); err != nil || s.keep(digest) {
		return err
	}
	_, err, _ := s.downloads.Do(digest, func() (any, error) { return nil, s.download(ctx, digest) })
	return err
}

func (s *Store) download(ctx context.Context, digest string) error {
	nodes := s.cfg.View().Nodes
	failure := ErrMissing
	for _, i := range rand.Perm(len(nodes)) {
		if nodes[i].ID == s.cfg.Node || nodes[i].Status == fsm.NodeLeft {
			continue
		}

		ctx, cancel := context.WithTimeout(ctx, downloadTimeout)
		archive, err := s.cfg.Download(ctx, nodes[i].ID, digest)
		if err == nil {
			if err = s.Put(digest, archive); err != nil {
				failure = fmt.Errorf("download from %s: %w", nodes[i].ID, err)
			}
			archive.Close()
		}

		cancel()
		if err == nil {
			return nil
		}
	}

	if ctx.Err() != nil {
		return ctx.Err()
	}

	return failure
}

// Extract creates a copy of a bundle at dest, unless dest exists. Its entries get that time, unless it is zero.
func (s *Store) Extract(ctx context.Context, digest, dest string, modified time.Time) (p Permissions, err error) {
	if err := s.Fetch(ctx, digest); err != nil {
		return p, err
	}

	f, err := s.Open(digest)
	if err != nil {
		return p, err
	}
	defer f.Close()

	if p, err = verify(f, digest); errors.Is(err, ErrInvalid) { // the next attempt downloads it again
		return p, errors.Join(err, os.Remove(f.Name()))
	}
	if _, statErr := os.Lstat(dest); err != nil || statErr == nil {
		return p, err
	}

	staging, err := os.MkdirTemp(filepath.Dir(dest), incomingPrefix)
	if err != nil {
		return p, err
	}
	defer os.RemoveAll(staging)

	if err := extract(f, staging, modified); err != nil {
		return p, err
	}

	return p, os.Rename(filepath.Join(staging, rootName), dest)
}

// Run keeps the store in line with the state until ctx is done.
func (s *Store) Run(ctx context.Context) error {
	tick := time.NewTicker(syncInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		err := s.sync(ctx)
		if err != nil && !s.failing && ctx.Err() == nil {
			s.cfg.Logger.Warn("failed to fetch or remove bundles, retrying", "reason", err)
		}
		s.failing = err != nil
	}
}

func (s *Store) sync(ctx context.Context) (err error) {
	v := s.cfg.View()
	if v.ClusterID == "" {
		return nil
	}
	used := v.BundleDigests()
	for _, digest := range used {
		if fetchErr := s.Fetch(ctx, digest); fetchErr != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", digest, fetchErr))
		}
	}
	return errors.Join(err, s.removeUnused(used))
}

// removeUnused also removes what an interrupted Put has left.
func (s *Store) removeUnused(used []string) error {
	entries, err := os.ReadDir(s.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	unused := map[string]time.Time{}
	for _, e := range entries {
		since, known := s.unusedSince[e.Name()]
		switch _, isUsed := slices.BinarySearch(used, e.Name()); {
		case isUsed:
		case !known:
			unused[e.Name()] = time.Now()
		case time.Since(since) < gracePeriod:
			unused[e.Name()] = since
		default:
			err = errors.Join(err, os.Remove(s.path(e.Name())))
		}
	}

	s.unusedSince = unused
	return err
}
