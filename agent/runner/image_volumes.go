package runner

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

// A VOLUME of an image that lies outside the service's volumes is kept for one row on one node, in
// VolumeDir/.image-volumes/NODE/SERVICE/NUMBER. The engine fills these directories; the runner frees them.
const (
	imageVolumesDir = ".image-volumes"
	// imageVolumeRetention is how long they are kept after the node last had the row. What containers have
	// written stays for as long as the service exists.
	imageVolumeRetention = 24 * time.Hour
	volumeSweepInterval  = 30 * time.Second
	// unusedMarker is a file in a row's directory. Its modification time is when the row was first
	// found missing.
	unusedMarker = ".unused-since"
	// trashDir is a sibling of the service directories that holds data being deleted.
	trashDir = ".trash"
)

// ImageVolumeDir returns the directory, relative to the volume directory, that keeps the image's
// VOLUMEs for the container with these labels. It is "" for a container without a row.
func ImageVolumeDir(labels map[string]string) string {
	node, service := labels[LabelNode], labels[LabelService]
	number, err := strconv.Atoi(labels[LabelNumber])
	hasRow := err == nil && number >= 1 && labels[LabelTask] == ""
	if !hasRow || !isFileName(node) || !isFileName(service) {
		return ""
	}
	return filepath.Join(imageVolumesDir, node, service, strconv.Itoa(number))
}

func isFileName(name string) bool {
	return filepath.Base(name) == name && name[0] != '.' && name != "/"
}

// volumeAdopter is an Engine whose containers can have anonymous volumes.
type volumeAdopter interface {
	AdoptVolumes(ctx context.Context, id string) error
}

// adoptVolumes saves the anonymous volumes of exited containers. It precedes every action, because
// the next container needs the data, and a volume may be moved once its row is reported as stopped.
// Kill and Stop do the same for running containers.
func (r *Runner) adoptVolumes(ctx context.Context, present []Container) error {
	ctx, cancel := context.WithTimeout(ctx, killTimeout) // a longer copy continues, and the next attempt waits for it
	defer cancel()
	adopter, canAdopt := r.engine.(volumeAdopter)
	for _, c := range present {
		if canAdopt && c.AnonymousVolumes && hasExited(c) {
			if err := adopter.AdoptVolumes(ctx, c.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

// stopsAnonymousVolumes reports whether the action stops a container with anonymous volumes.
// Nothing is created or reported until that is done.
func (a rowAction) stopsAnonymousVolumes() bool {
	return slices.ContainsFunc(slices.Concat(a.kill, a.stop), func(c Container) bool { return c.AnonymousVolumes })
}

type volumeSweeper struct {
	next    time.Time   // used by passes only
	failing bool        // used by passes only
	busy    atomic.Bool // the trash is being deleted
}

// sweepImageVolumes frees the image volumes of rows that this node no longer has. It runs within a
// pass, so no container starts between the decision and the rename into the trash.
func (r *Runner) sweepImageVolumes(snap passSnapshot, busy map[rowKey]bool) {
	if r.cfg.VolumeDir == "" || snap.now.Before(r.sweeper.next) || r.sweeper.busy.Load() {
		return
	}
	r.sweeper.next = snap.now.Add(volumeSweepInterval)

	dir := filepath.Join(r.cfg.VolumeDir, imageVolumesDir, r.cfg.Node)
	inUse := func(k rowKey) bool {
		_, exists := snap.view.Service(k.service)
		stopped := exists && len(snap.view.Rows(k.service)) == 0
		return stopped || snap.row(k) != nil || len(snap.present[k]) > 0 || busy[k]
	}
	isWanted := func(service, volumeDir string) bool {
		_, exists := snap.view.Service(service)
		return exists && r.cfg.HasDataAt != nil && r.cfg.HasDataAt(volumeDir)
	}
	expired, err := expireImageVolumes(dir, snap.now, inUse, isWanted)

	services, _ := os.ReadDir(dir) // it exists only once there has been such a volume
	for _, e := range services {
		if _, exists := snap.view.Service(e.Name()); !exists && e.Name() != trashDir {
			_ = os.Remove(filepath.Join(dir, e.Name())) // it fails while there are data
		}
	}

	for _, k := range expired {
		r.log.Info("deleting the image volumes of a container that left this node", "service", k.service,
			"number", k.number, "unused_for", imageVolumeRetention)
	}
	if err != nil && !r.sweeper.failing {
		r.log.Warn("failed to free unused image volumes", "reason", err)
	}

	r.sweeper.failing = err != nil
	trash := filepath.Join(dir, trashDir)
	if _, err := os.Lstat(trash); err != nil {
		return
	}

	r.sweeper.busy.Store(true)
	r.ops.Go(func() {
		defer r.sweeper.busy.Store(false)
		if err := os.RemoveAll(trash); err != nil && len(expired) > 0 {
			r.log.Warn("failed to delete unused image volumes: remove the directory as root", "directory", trash, "reason", err)
		}
	})
}

// expireImageVolumes checks each row's directory below dir, and returns the rows whose data it has
// moved to the trash.
func expireImageVolumes(dir string, now time.Time, inUse func(rowKey) bool,
	isWanted func(service, volumeDir string) bool) (expired []rowKey, err error) {
	rows, err := fs.Glob(os.DirFS(dir), "[^.]*/*")
	for _, row := range rows {
		number, nerr := strconv.Atoi(filepath.Base(row))
		if nerr != nil {
			continue
		}

		k, rowDir := rowKey{filepath.Dir(row), number}, filepath.Join(dir, row)
		if inUse(k) {
			if rerr := os.Remove(filepath.Join(rowDir, unusedMarker)); !errors.Is(rerr, fs.ErrNotExist) {
				err = errors.Join(err, rerr)
			}
			continue
		}

		trashed, rerr := expireRow(rowDir, filepath.Join(dir, trashDir), now, func(volume fs.DirEntry) bool {
			return volume.IsDir() && isWanted(k.service, filepath.Join(rowDir, volume.Name()))
		})
		err = errors.Join(err, rerr)
		if trashed {
			expired = append(expired, k)
		}
	}

	return expired, err
}

// expireRow removes the empty volumes of an unused row immediately, and moves the others to the
// trash after imageVolumeRetention. If one is still wanted then, that time begins again.
func expireRow(dir, trash string, now time.Time, isWanted func(fs.DirEntry) bool) (trashed bool, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false, err
	}

	marker := filepath.Join(dir, unusedMarker)
	withData := slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		if e.Name() == unusedMarker {
			return true
		}
		// Remove fails for a directory that has content.
		return e.IsDir() && os.Remove(filepath.Join(dir, e.Name())) == nil
	})
	if len(withData) == 0 {
		return false, os.RemoveAll(dir)
	}

	info, err := os.Stat(marker)
	if errors.Is(err, fs.ErrNotExist) {
		return false, errors.Join(os.WriteFile(marker, nil, 0o600), os.Chtimes(marker, now, now))
	}
	if err != nil || now.Sub(info.ModTime()) < imageVolumeRetention {
		return false, err
	}
	if slices.ContainsFunc(withData, isWanted) {
		return false, os.Chtimes(marker, now, now)
	}
	if err := os.MkdirAll(trash, 0o700); err != nil {
		return false, err
	}

	trashEntry, err := os.MkdirTemp(trash, "")
	if err != nil {
		return false, err
	}

	err = os.Rename(dir, filepath.Join(trashEntry, "row"))
	return err == nil, err
}
