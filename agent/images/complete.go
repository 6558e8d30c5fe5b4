package images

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
// as after a load. Such an image runs, but cannot be saved, so no other node could get it from here.

// completeRetry is the wait after a failed download of missing layers. It is long because the
// image runs anyway, and registries count requests.
const completeRetry = 10 * time.Minute

// incompleteAdvice explains an export without layers.
const incompleteAdvice = "Docker's containerd image store cannot export a pulled image that shares layers with a loaded one; get it from its registry"

// completeLater starts to make a pulled image exportable, if that is due. The keeper's lock is held.
func (k *Keeper) completeLater(image fsm.KeptImage, t *task) {
	id := t.id
	if !ofRegistry(image.Key) || id == t.completeID || t.completing || time.Now().Before(t.completeAgain) || !k.usesContainerdStore() {
		return
	}
	t.completing = k.begin(func() {
		err := k.complete(k.cfg.Life, image, id)
		k.mu.Lock()
		defer k.mu.Unlock()
		t.completing = false
		if err == nil {
			t.completeID = id
		} else if k.cfg.Life.Err() == nil {
			t.completeAgain = time.Now().Add(completeRetry)
			k.log.Warn("image runs here, but other nodes cannot get it from this node yet", "image", image.Name, "key", image.Key, "reason", err)
		}
	})
}

// complete loads an image from its registry again if the engine cannot export it.
func (k *Keeper) complete(ctx context.Context, image fsm.KeptImage, id string) error {
	select {
	case k.slots <- struct{}{}:
		defer func() { <-k.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	return k.moving(ctx, func(ctx context.Context, progress func(done, all int64)) error {
		if ok, err := k.exportable(ctx, id, progress); ok || err != nil {
			return err
		}
		r, w := io.Pipe()
		downloaded := make(chan error, 1)
		go func() {
			err := k.cfg.Download(ctx, image.Name, image.Key, w)
			w.CloseWithError(err)
			downloaded <- err
		}()
		err := k.engine.Load(ctx, &counted{r: r, progress: progress})
		r.Close()
		if derr := <-downloaded; derr != nil && !errors.Is(derr, io.ErrClosedPipe) {
			return fmt.Errorf("download the layers that the engine skipped: %w", derr)
		}
		if err == nil {
			k.log.Info("downloaded the layers that the engine skipped", "image", image.Name, "key", image.Key)
		}
		return err
	}, func(string) {})
}

// exportable reports whether the engine can save an image. If a layer is missing, it leaves out
// all layers and the configuration. Docker 26 shows this in no other way.
func (k *Keeper) exportable(ctx context.Context, id string, progress func(done, all int64)) (bool, error) {
	r, err := k.engine.Save(ctx, id)
	if err != nil {
		return false, err
	}
	defer r.Close()
	var manifest []byte
	files := map[string]bool{}
	for archive := tar.NewReader(&counted{r: r, progress: progress}); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			config, err := configPath(manifest)
			return files[config], err
		}
		if err == nil && header.Name == "manifest.json" {
			manifest, err = io.ReadAll(io.LimitReader(archive, largestText))
		}
		if err != nil {
			return false, err
		}
		files[header.Name] = true
	}
}

func (k *Keeper) usesContainerdStore() bool {
	return k.cfg.ContainerdStore != nil && k.cfg.ContainerdStore()
}
