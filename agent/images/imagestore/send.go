package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
)

// ErrImageNotFound means that this node does not have the requested image.
var ErrImageNotFound = errors.New("this node does not have the image")

// findByKey returns this node's copy of an image in the cluster state.
func (s *Store) findByKey(ctx context.Context, key string) (LocalImage, error) {
	image, kept := s.views.View().Image(key)
	if !kept || s.cfg.ProcessEngine {
		return LocalImage{}, fmt.Errorf("%w: %s", ErrImageNotFound, key)
	}
	found, err := s.findLocal(ctx, image)
	if err == nil && found.ID == "" {
		err = fmt.Errorf("%w: %s", ErrImageNotFound, image.Name)
	}
	return found, err
}

// Inspect describes the image that this node has under key.
func (s *Store) Inspect(ctx context.Context, key string) (LocalImage, error) {
	return s.findByKey(ctx, key)
}

// Send writes an image archive to w, skipping the lowest layers, which the receiver already has.
// The engine saves the image once for all requests within a few minutes.
func (s *Store) Send(ctx context.Context, key string, skip int, w io.Writer) error {
	found, err := s.findByKey(ctx, key)
	if err != nil {
		return err
	}

	entry, fresh, err := s.cache.acquire(key, found.Size, nil)
	if err != nil {
		return err
	}
	defer entry.release()

	if !fresh && !entry.willHaveLayers(found.Layers[min(skip, len(found.Layers)):]) { // the entry is from an upload and lacks some layers
		if entry, fresh, err = s.cache.acquire(key+" whole", found.Size, nil); err != nil {
			return err
		}
		defer entry.release()
	}

	if fresh {
		entry.addUsers(1)
		s.mu.Lock()
		// The save is shared, so it must outlive the request that triggered it.
		started := s.startWorker(func() {
			defer entry.release()
			s.saveToCache(s.cfg.Lifetime, entry, found)
		})
		s.mu.Unlock()

		if !started {
			entry.finish(nil, errors.New("this node is shutting down"))
		}
	}

	return entry.writeArchive(ctx, w, s.localName(key), found.Layers, skip)
}

// willHaveLayers reports whether all the layers are in the cache or still expected.
func (entry *cacheEntry) willHaveLayers(layers []string) bool {
	entry.mu.Lock()
	defer entry.mu.Unlock()
	for _, l := range layers {
		if _, cached := entry.sizes[l]; cached {
			continue
		}
		isExpected := entry.expected == nil || slices.Contains(entry.expected, l)
		if entry.finished || !isExpected {
			return false
		}
	}
	return true
}

// saveToCache exports an image from the engine into the layer cache.
func (s *Store) saveToCache(ctx context.Context, entry *cacheEntry, image LocalImage) {
	err := s.runTransfer(ctx, func(ctx context.Context, progress func(done, total int64)) error {
		r, err := s.engine.Save(ctx, image.ID)
		if err != nil {
			return err
		}
		defer r.Close()
		config, err := Unpack(&progressReader{r: r, total: image.Size, progress: progress}, entry.dir, image.Layers, entry.addLayer)
		if err == nil {
			entry.finish(config, nil)
		}
		return err
	}, func(string) {})
	if err != nil {
		entry.finish(nil, fmt.Errorf("export image: %w", err))
	}
}
