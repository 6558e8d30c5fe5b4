package docker

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"orch/agent/runner/engine"
)

// Docker syncs its record of a layer, but not the layer's files. After a power cut during a load or a pull it
// has layers with empty files, even if it lists no image with them, and it uses them for the next image that
// has their digests. Its API can neither list nor remove such layers.

// layerHolderName is the tag of a temporary image that has an unused layer.
const layerHolderName = "orch/unused-layer:latest"

// DiscardImage removes a name, and the image if it has no other. Unlike Untag, it works on an image that the
// engine cannot inspect, and fails if a container uses the image.
func (d *Engine) DiscardImage(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := d.connect(ctx); err != nil {
		return err
	}
	_, err := d.api().ImageRemove(ctx, name, image.RemoveOptions{PruneChildren: true})
	if err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("remove image %s: %w", name, classify(err))
	}
	return nil
}

// DiscardUnusedLayers removes the layers that the engine has got since that time, unless a container or an
// image with a name uses them. It needs root on the engine's machine.
func (d *Engine) DiscardUnusedLayers(ctx context.Context, since time.Time) error {
	infoCtx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	if err := d.connect(infoCtx); err != nil {
		return err
	}

	info, err := d.api().Info(infoCtx)
	if err != nil {
		return fmt.Errorf("get engine info: %w: %w", engine.ErrUnavailable, err)
	}
	if d.UsesContainerdStore() {
		return d.removeTransferLeases(ctx, info.Containerd, since)
	}

	records := classicRecords(filepath.Join(info.DockerRootDir, "image", info.Driver))
	if _, err := os.Stat(string(records)); err != nil {
		return err
	}

	err = d.discardUnnamedImages(ctx, records, since)
	return errors.Join(err, d.releaseLayers(ctx, records, since))
}

// discardUnnamedImages is for a transfer that ended between creating its image and naming it.
func (d *Engine) discardUnnamedImages(ctx context.Context, records classicRecords, since time.Time) error {
	listCtx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	dangling := filters.NewArgs(filters.Arg("dangling", "true"))
	list, err := d.api().ImageList(listCtx, image.ListOptions{Filters: dangling})
	if err != nil {
		return fmt.Errorf("list images: %w", classify(err))
	}
	for _, i := range list {
		hasDigest := slices.ContainsFunc(i.RepoDigests, func(name string) bool { return name != "<none>@<none>" })
		if hasDigest || !isModifiedSince(records.image(i.ID), since) {
			continue
		}
		if err := d.DiscardImage(ctx, i.ID); err != nil && !errdefs.IsConflict(err) {
			return err
		}
	}
	return nil
}

// releaseLayers gives each new layer an image and removes that. Docker then deletes the layer unless
// something else uses it.
func (d *Engine) releaseLayers(ctx context.Context, records classicRecords, since time.Time) error {
	chainIDs, err := records.layersSince(since)
	if err != nil {
		return err
	}
	for _, chainID := range chainIDs {
		err = errors.Join(err, d.releaseLayer(ctx, records, chainID))
	}
	return err
}

func (d *Engine) releaseLayer(ctx context.Context, records classicRecords, chainID string) error {
	diffIDs, err := records.diffIDs(chainID)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it went with a layer above it
	}
	if err != nil {
		return err
	}
	archive, err := layerHolderArchive(diffIDs)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := d.Load(ctx, archive); err != nil {
		return err
	}
	return d.DiscardImage(ctx, layerHolderName)
}

// layerHolderArchive returns an image that consists of layers which the engine has, and so omits them.
func layerHolderArchive(diffIDs []string) (*bytes.Buffer, error) {
	type object = map[string]any
	rootFS := object{"type": "layers", "diff_ids": diffIDs}
	files := object{
		"config.json":   object{"os": "linux", "architecture": runtime.GOARCH, "rootfs": rootFS},
		"manifest.json": []object{{"Config": "config.json", "RepoTags": []string{layerHolderName}, "Layers": diffIDs}},
	}

	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for name, value := range files {
		content, err := json.Marshal(value)
		if err != nil {
			return nil, err
		}
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}); err != nil {
			return nil, err
		}
		if _, err := w.Write(content); err != nil {
			return nil, err
		}
	}

	return &archive, w.Close()
}

// classicRecords is the directory in which the classic image store describes its images and layers. orch
// only reads it.
type classicRecords string

func (r classicRecords) image(id string) string {
	return filepath.Join(string(r), "imagedb/content/sha256", strings.TrimPrefix(id, "sha256:"))
}

func (r classicRecords) layers() string { return filepath.Join(string(r), "layerdb/sha256") }

func (r classicRecords) layer(chainID string) string {
	return filepath.Join(r.layers(), strings.TrimPrefix(chainID, "sha256:"))
}

func (r classicRecords) layersSince(since time.Time) (chainIDs []string, err error) {
	entries, err := os.ReadDir(r.layers())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // the engine has never had a layer
	}
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), "-removing") && isModifiedSince(r.layer(e.Name()), since) {
			chainIDs = append(chainIDs, e.Name())
		}
	}
	return chainIDs, err
}

// diffIDs returns the digests of a layer and of those below it, lowest first.
func (r classicRecords) diffIDs(chainID string) (ids []string, err error) {
	for chainID != "" {
		id, err := os.ReadFile(filepath.Join(r.layer(chainID), "diff"))
		if err != nil {
			return nil, err
		}
		parent, err := os.ReadFile(filepath.Join(r.layer(chainID), "parent"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		ids = slices.Insert(ids, 0, string(id))
		chainID = string(parent)
	}
	return ids, nil
}

func isModifiedSince(path string, since time.Time) bool {
	info, err := os.Stat(path)
	return err == nil && !info.ModTime().Before(since)
}
