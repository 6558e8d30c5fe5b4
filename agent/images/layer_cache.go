package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"
)

// Limits of the shelf.
const (
	// cacheTTL is how long an image stays on the shelf after its last use: others that lack it
	// come within seconds, and an upload that was cut off goes on where it was.
	cacheTTL = 5 * time.Minute
	// diskReserve is what a transfer leaves free on the disk, in bytes.
	diskReserve = 256 << 20
)

// layerCache has the layers of images that are on their way, in files: one saving by the engine
// serves all nodes that want it.
type layerCache struct {
	dir string
	// initDir makes the folder, and removes what an earlier run has left in it, once.
	initDir func() error

	mu    sync.Mutex
	items map[string]*cacheEntry // by the image's key
}

// cacheEntry is one image on the shelf, or as much as has come of it.
type cacheEntry struct {
	dir string
	// expected are the layers that come where it is pushed; nil is all.
	expected []string

	mu      sync.Mutex
	sizes   map[string]int64 // by layer
	config  []byte
	err     error
	finished   bool
	users   int
	lastUsed    time.Time
	changed chan struct{}
}

func newLayerCache(dir string) *layerCache {
	return &layerCache{dir: dir, items: map[string]*cacheEntry{}, initDir: sync.OnceValue(func() error {
		if err := os.RemoveAll(dir); err != nil {
			return fmt.Errorf("empty the folder for images that are on their way: %w", err)
		}
		return os.MkdirAll(dir, 0o700)
	})}
}

// acquire returns the item of an image and whether it is new, which the caller then fills. The
// caller gives it back. size is what it may need, in bytes; expected are the layers that will
// come, nil for all.
func (s *layerCache) acquire(key string, size int64, expected []string) (entry *cacheEntry, fresh bool, err error) {
	if err := s.initDir(); err != nil {
		return nil, false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if entry := s.items[key]; entry != nil && !entry.hasFailed() {
		entry.addUsers(1)
		return entry, false, nil
	}
	if free, _, err := diskSpace(s.dir); err != nil || free < size+diskReserve {
		return nil, false, errors.Join(err, fmt.Errorf("no room in %s: %s are free, and %s are needed", s.dir, units.HumanSize(float64(free)), units.HumanSize(float64(size+diskReserve))))
	}
	dir, err := os.MkdirTemp(s.dir, "image-")
	if err != nil {
		return nil, false, err
	}
	entry = &cacheEntry{dir: dir, expected: expected, sizes: map[string]int64{}, users: 1, lastUsed: time.Now(), changed: make(chan struct{})}
	if old := s.items[key]; old != nil {
		s.items[old.dir] = old // swept when who uses it has ended
	}
	s.items[key] = entry
	return entry, true, nil
}

func diskSpace(dir string) (free, total int64, err error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, 0, err
	}
	return int64(fs.Bavail) * fs.Bsize, int64(fs.Blocks) * fs.Bsize, nil
}

// evictIdle removes what nobody has used for a while, or can.
func (s *layerCache) evictIdle(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, entry := range s.items {
		if entry.isIdle(now) {
			delete(s.items, key)
			os.RemoveAll(entry.dir)
		}
	}
}

func (entry *cacheEntry) isIdle(now time.Time) bool {
	entry.mu.Lock()
	defer entry.mu.Unlock()
	return entry.users == 0 && (entry.err != nil || now.Sub(entry.lastUsed) > cacheTTL)
}

func (entry *cacheEntry) hasFailed() bool {
	entry.mu.Lock()
	defer entry.mu.Unlock()
	return entry.err != nil
}

func (entry *cacheEntry) addUsers(n int) {
	entry.mu.Lock()
	defer entry.mu.Unlock()
	entry.users, entry.lastUsed = entry.users+n, time.Now()
}

func (entry *cacheEntry) release() { entry.addUsers(-1) }

// update notes something, and wakes who waits for it.
func (entry *cacheEntry) update(f func()) {
	entry.mu.Lock()
	defer entry.mu.Unlock()
	f()
	close(entry.changed)
	entry.changed = make(chan struct{})
}

// layerPath is where a layer lies.
func (entry *cacheEntry) layerPath(layer string) string { return filepath.Join(entry.dir, digestHex(layer)) }

// hasLayer says whether a layer is there whole.
func (entry *cacheEntry) hasLayer(layer string) bool {
	entry.mu.Lock()
	defer entry.mu.Unlock()
	_, ok := entry.sizes[layer]
	return ok
}

// addLayer takes a whole layer from another file.
func (entry *cacheEntry) addLayer(layer, file string, size int64) error {
	if err := os.Rename(file, entry.layerPath(layer)); err != nil {
		return err
	}
	entry.update(func() { entry.sizes[layer] = size })
	return nil
}

// finish notes that all has come, or why no more will.
func (entry *cacheEntry) finish(config []byte, err error) {
	entry.update(func() { entry.config, entry.err, entry.finished = config, err, true })
}

// wait returns when ready says so, or nothing more comes.
func (entry *cacheEntry) wait(ctx context.Context, ready func() bool) error {
	for {
		entry.mu.Lock()
		done, err, ended, changed := ready(), entry.err, entry.finished, entry.changed
		entry.mu.Unlock()
		switch {
		case done:
			return nil
		case err != nil:
			return err
		case ended:
			return errors.New("a layer is missing")
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}
