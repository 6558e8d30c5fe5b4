package imagestore

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"orch/fsm"
)

// The containerd store does not download a layer that it has already unpacked from another blob,
// for example after a load. Such an image runs but cannot be saved, so other nodes could not fetch
// it from this one.

// completionRetryDelay is the wait after a failed download of missing layers. It is long because the
// image runs anyway, and registries count requests.
const completionRetryDelay = 10 * time.Minute

// incompleteAdvice explains an export without layers.
const incompleteAdvice = "Docker's containerd image store cannot export a pulled image that shares layers with a loaded one; get it from its registry"

// scheduleCompletion starts making a pulled image exportable, if an attempt is due. The caller must
// hold s.mu.
func (s *Store) scheduleCompletion(image fsm.KeptImage, t *imageTask) {
	id := t.id
	isDue := id != t.completeID && !t.completing && !time.Now().Before(t.nextCompletion)
	if !isRegistryDigest(image.Key) || !isDue || !s.usesContainerdStore() {
		return
	}
	t.completing = s.startWorker(func() {
		err := s.downloadMissingLayers(s.cfg.Lifetime, image, id)
		s.mu.Lock()
		defer s.mu.Unlock()
		t.completing = false
		if err == nil {
			t.completeID = id
		} else if s.cfg.Lifetime.Err() == nil {
			t.nextCompletion = time.Now().Add(completionRetryDelay)
			s.log.Warn("image runs on this node but cannot be exported to other nodes yet", "image", image.Name, "key", image.Key, "reason", err)
		}
	})
}

// pulledName returns the name under which this node has pulled a digest, or else the image's name.
func (s *Store) pulledName(ctx context.Context, image fsm.KeptImage) string {
	for _, name := range s.registryNames(image) {
		if found, err := s.engine.Image(ctx, s.registry.Pinned(name, image.Key)); err == nil && found.ID != "" {
			return name
		}
	}
	return image.Name
}

// downloadMissingLayers loads an image from its registry again if the engine cannot export it.
func (s *Store) downloadMissingLayers(ctx context.Context, image fsm.KeptImage, id string) error {
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}

	return s.runTransfer(ctx, func(ctx context.Context, progress func(done, total int64)) error {
		if ok, err := s.isExportable(ctx, id, progress); ok || err != nil {
			return err
		}

		r, w := io.Pipe()
		downloaded := make(chan error, 1)
		go func() {
			err := s.cfg.Download(ctx, s.pulledName(ctx, image), image.Key, w)
			w.CloseWithError(err)
			downloaded <- err
		}()

		err := s.cfg.Receive(ctx, nil, func() error { return s.engine.Load(ctx, &progressReader{r: r, progress: progress}) })
		r.Close()
		if derr := <-downloaded; derr != nil && !errors.Is(derr, io.ErrClosedPipe) {
			return fmt.Errorf("download the layers that the engine skipped: %w", derr)
		}
		if err == nil {
			s.log.Info("downloaded the layers that the engine skipped", "image", image.Name, "key", image.Key)
		}

		return err
	}, func(string) {})
}

// isExportable reports whether the engine can save an image. If a layer is missing, the engine
// omits all layers and the configuration from the archive. Docker 26 gives no other indication.
func (s *Store) isExportable(ctx context.Context, id string, progress func(done, total int64)) (bool, error) {
	r, err := s.engine.Save(ctx, id)
	if err != nil {
		return false, err
	}
	defer r.Close()

	var manifest []byte
	files := map[string]bool{}
	for archive := tar.NewReader(&progressReader{r: r, progress: progress}); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			config, err := configPath(manifest)
			return files[config], err
		}
		if err == nil && header.Name == "manifest.json" {
			manifest, err = io.ReadAll(io.LimitReader(archive, maxMetadataSize))
		}
		if err != nil {
			return false, err
		}
		files[header.Name] = true
	}
}

func (s *Store) usesContainerdStore() bool {
	return s.cfg.ContainerdStore != nil && s.cfg.ContainerdStore()
}
