package imagestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/docker/go-units"

	"orch/agent/lib/disk"
	"orch/fsm"
)

const (
	// unusedImageTTL is how long a fetched image is kept after the last revision that used it is
	// gone.
	unusedImageTTL = 10 * time.Minute
	// lowDiskThreshold is in bytes. A disk is low on space if less than this and less than a tenth
	// of it is free. The Raft log needs a few megabytes, and a single image may use up the rest.
	lowDiskThreshold = 2 << 30
)

// collectGarbage removes fetched images that no revision uses. If a disk is low on space, it also
// removes images that only old revisions use, oldest first and one per pass. An image that a
// container uses, or that has another tag, is kept.
func (s *Store) collectGarbage(ctx context.Context, v *fsm.State, now time.Time) {
	if s.cfg.ProcessEngine || now.Sub(s.lastCollection) < checkInterval || !s.cfg.Settled() {
		return
	}

	s.lastCollection = now
	names, err := s.engine.Names(ctx, s.cfg.Repository())
	if err != nil {
		return // retried in a later pass
	}

	maps.DeleteFunc(s.unused, func(name string, _ time.Time) bool { return !slices.Contains(names, name) })
	needed := map[string]bool{}
	for _, i := range v.Images {
		needed[s.localName(i.Key)] = true
	}

	for name := range s.previewTags.Range {
		if !needed[name.(string)] && !slices.Contains(names, name.(string)) { // this node may never have had it
			s.previewTags.Delete(name)
		}
	}

	for key := range s.freedCopies.Range {
		if _, kept := v.Image(key.(string)); !kept {
			s.freedCopies.Delete(key)
		}
	}

	for _, name := range names {
		since, known := s.unused[name]
		_, ofPreview := s.previewTags.Load(name)
		ofPreview = ofPreview && !s.cache.expectsLayers()
		switch {
		case needed[name]:
			delete(s.unused, name)
		case !known && !ofPreview:
			s.unused[name] = now
		case ofPreview || now.Sub(since) >= unusedImageTTL:
			if untagged, _ := s.removeImage(ctx, name, "no revision uses the image any more"); untagged {
				delete(s.unused, name)
				s.previewTags.Delete(name)
			}
		}
	}

	if lowDisk := s.checkDiskSpace(now); lowDisk != "" {
		s.freeDiskSpace(ctx, v, names, lowDisk)
	}
}

// notePreviewTags marks the images that go with their previews, instead of after unusedImageTTL.
func (s *Store) notePreviewTags(v *fsm.State) {
	for _, i := range v.Images {
		if len(i.Pushed) > 0 || slices.ContainsFunc(i.ProjectNames, func(n fsm.ProjectImageName) bool { return !v.IsPreview(n.Project) }) {
			s.previewTags.Delete(s.localName(i.Key))
		} else if len(i.ProjectNames) > 0 && !s.cfg.ProcessEngine {
			s.previewTags.Store(s.localName(i.Key), true)
		}
	}
}

// expectsLayers reports whether a transfer is in progress that leaves out the layers which the engine has.
// After a merge, those are often the layers of the preview that is being removed.
func (c *layerCache) expectsLayers() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, entry := range c.items {
		entry.mu.Lock()
		expects := entry.expected != nil && (!entry.finished || entry.users > 0)
		entry.mu.Unlock()
		if expects {
			return true
		}
	}
	return false
}

// Errors of Engine.Untag that say why no space was freed.
var (
	// ErrInUse means that the image keeps the name, because a container uses it.
	ErrInUse = errors.New("a container uses the image")
	// ErrOnlyUntagged means that the name is gone and the image is not.
	ErrOnlyUntagged = errors.New("the image has another name, or another image is built on it")
)

// removeImage removes orch's tag from an image, and reports whether the tag and the image are gone.
func (s *Store) removeImage(ctx context.Context, name, reason string) (untagged, deleted bool) {
	switch err := s.engine.Untag(ctx, name); {
	case err == nil:
		s.log.Info("removed image", "image", name, "reason", reason)
		return true, true
	case errors.Is(err, ErrOnlyUntagged):
		s.log.Info("untagged image", "image", name, "reason", reason, "kept", err)
		return true, false
	case !errors.Is(err, ErrInUse):
		s.log.Warn("failed to remove image; will retry", "image", name, "reason", err)
	}
	return false, false
}

// freeDiskSpace removes the oldest deletable image that only old revisions use, and reports the
// removal to the cluster.
func (s *Store) freeDiskSpace(ctx context.Context, v *fsm.State, names []string, lowDisk string) {
	wanted := v.WantedImages()
	var oldRevisions []fsm.Revision
	for _, sv := range v.Services {
		for _, r := range sv.Revisions {
			i, kept := v.Image(r.ImageKey())
			wouldReturn := slices.Contains(wanted, i.Key) || isOnlyStayingHolder(v, i, s.cfg.Node)
			if kept && !wouldReturn && slices.Contains(names, s.localName(i.Key)) {
				oldRevisions = append(oldRevisions, r)
			}
		}
	}
	slices.SortStableFunc(oldRevisions, func(a, b fsm.Revision) int { return cmp.Compare(a.At, b.At) })

	tried := map[string]bool{}
	for _, r := range oldRevisions {
		key := r.ImageKey()
		if tried[key] {
			continue
		}

		tried[key] = true
		image, _ := v.Image(key)
		s.freedCopies.Store(key, image.On(s.cfg.Node)) // first, because Check may notice the removal at once
		if _, deleted := s.removeImage(ctx, s.localName(key), lowDisk); deleted {
			s.proposeReport(ctx, fsm.HaveImage{Node: s.cfg.Node, Key: key, Reason: removedForSpace,
				Removed: v.AtLevel() >= fsm.IntegrityLevel})
			return
		}
		s.freedCopies.Delete(key)
	}
}

// isOnlyStayingHolder reports whether other nodes have an image, but all of them are drained and rely on self.
func isOnlyStayingHolder(v *fsm.State, image fsm.KeptImage, self string) bool {
	holders := v.ImageHolders(image)
	staying := slices.DeleteFunc(slices.Clone(holders), func(id string) bool {
		n, _ := v.Node(id)
		return n.Drained()
	})
	return len(holders) > 1 && slices.Equal(staying, []string{self})
}

// checkDiskSpace describes the disk that is low on space, if any, and stores the result for
// LowDiskSpace.
func (s *Store) checkDiskSpace(now time.Time) string {
	lowDisk := ""
	for _, dir := range s.cfg.Disks() {
		if inodes := disk.ReadInodes(dir); inodes.Low() {
			lowDisk = fmt.Sprintf("only %d of %d inodes free on the disk of %s", inodes.Free, inodes.Total, dir)
		}
		free, total, err := s.cfg.DiskSpace(dir)
		if err == nil && free < lowDiskThreshold && free < total/10 { // errors are ignored because the engine may be remote
			lowDisk = fmt.Sprintf("only %s of %s free on the disk of %s",
				units.HumanSize(float64(free)), units.HumanSize(float64(total)), dir)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if lowDisk != "" && s.lowDisk == "" {
		s.lowDiskSince = now
	}

	s.lowDisk = lowDisk
	return lowDisk
}

// LowDiskSpace describes the disk that is low on space and since when. The reason is empty if there
// is none.
func (s *Store) LowDiskSpace() (reason string, since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lowDisk, s.lowDiskSince
}
