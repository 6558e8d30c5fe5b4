package imagestore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/docker/go-units"

	"orch/agent/lib/disk"
)

// Limits of the layer cache.
const (
	// cacheTTL is how long an image stays cached after its last use. Other nodes request it within
	// seconds, and an interrupted upload can resume within this time.
	cacheTTL = 5 * time.Minute
	// diskReserve is the disk space that a transfer must leave free, in bytes.
	diskReserve = 256 << 20
)

// layerCache stores the layers of images in transit as files, so that one export from the engine
// serves every node that needs the image.
type layerCache struct {
	dir string
	// initDir creates the directory and removes leftovers of an earlier run. It runs only once.
	initDir func() error

	mu    sync.Mutex
	items map[string]*cacheEntry // by the image's key
}

// cacheEntry is one image in the cache. It may be incomplete.
type cacheEntry struct {
	dir string
	// expected lists the layers that an upload will deliver. Nil means all layers.
	expected []string

	mu       sync.Mutex
	sizes    map[string]int64 // by layer
	config   []byte
	err      error
	finished bool
	users    int
	lastUsed time.Time
	changed  chan struct{}
}

func newLayerCache(dir string) *layerCache {
	return &layerCache{dir: dir, items: map[string]*cacheEntry{}, initDir: sync.OnceValue(func() error {
		if err := os.RemoveAll(dir); err != nil {
			return fmt.Errorf("clear the image transfer directory: %w", err)
		}
		return os.MkdirAll(dir, 0o700)
	})}
}

// acquire returns the entry for an image and whether it is new, in which case the caller must fill
// it. The caller must release it. Size is the disk space that it may need, in bytes. Expected lists
// the layers that will arrive; nil means all.
func (c *layerCache) acquire(key string, size int64, expected []string) (entry *cacheEntry, fresh bool, err error) {
	if err := c.initDir(); err != nil {
		return nil, false, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if entry := c.items[key]; entry != nil && !entry.hasFailed() {
		entry.addUsers(1)
		return entry, false, nil
	}
	if free, _, err := diskSpace(c.dir); err != nil || free < size+diskReserve {
		return nil, false, errors.Join(err, fmt.Errorf("not enough disk space in %s: %s free, %s needed", c.dir, units.HumanSize(float64(free)), units.HumanSize(float64(size+diskReserve))))
	}
	if err := disk.CheckInodes(c.dir); err != nil {
		return nil, false, err
	}

	dir, err := os.MkdirTemp(c.dir, "image-")
	if err != nil {
		return nil, false, err
	}

	entry = &cacheEntry{dir: dir, expected: expected, sizes: map[string]int64{}, users: 1, lastUsed: time.Now(),
		changed: make(chan struct{})}
	if old := c.items[key]; old != nil {
		c.items[old.dir] = old // evicted once its users have released it
	}
	c.items[key] = entry
	return entry, true, nil
}

func diskSpace(dir string) (free, total int64, err error) {
	fs, err := disk.Stat(dir)
	return fs.Available, fs.Total, err
}

// evictIdle removes the entries without users that have expired or failed.
func (c *layerCache) evictIdle(now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, entry := range c.items {
		if entry.isIdle(now) {
			delete(c.items, key)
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

// update applies f to the entry and wakes its waiters.
func (entry *cacheEntry) update(f func()) {
	entry.mu.Lock()
	defer entry.mu.Unlock()
	f()
	close(entry.changed)
	entry.changed = make(chan struct{})
}

// layerPath returns the path of a layer's file.
func (entry *cacheEntry) layerPath(layer string) string {
	return filepath.Join(entry.dir, digestHex(layer))
}

// hasLayer reports whether a layer is completely cached.
func (entry *cacheEntry) hasLayer(layer string) bool {
	entry.mu.Lock()
	defer entry.mu.Unlock()
	_, ok := entry.sizes[layer]
	return ok
}

// addLayer moves a complete layer file into the entry.
func (entry *cacheEntry) addLayer(layer, file string, size int64) error {
	if err := os.Rename(file, entry.layerPath(layer)); err != nil {
		return err
	}
	entry.update(func() { entry.sizes[layer] = size })
	return nil
}

// finish marks the entry as complete, or as failed if err is not nil.
func (entry *cacheEntry) finish(config []byte, err error) {
	entry.update(func() {
		entry.config = config
		entry.err = err
		entry.finished = true
	})
}

// wait blocks until ready returns true, or until the entry has finished without that.
func (entry *cacheEntry) wait(ctx context.Context, ready func() bool) error {
	for {
		entry.mu.Lock()
		done := ready()
		err := entry.err
		finished := entry.finished
		changed := entry.changed
		entry.mu.Unlock()
		switch {
		case done:
			return nil
		case err != nil:
			return err
		case finished:
			return errors.New("a layer is missing")
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}
