package imagestore

import (
	"context"
	"fmt"
	"time"

	"orch/fsm"
)

// ID returns the ID of a revision's image in this node's engine, waiting while the image is being
// fetched. If the image cannot be fetched, reason explains why.
func (s *Store) ID(ctx context.Context, r fsm.Revision) (id, reason string, err error) {
	var t *imageTask
	for {
		image, kept := s.views.View().Image(r.ImageKey())
		if !kept {
			return s.unresolvedID(ctx, r)
		}

		s.mu.Lock()
		// The task of an image that is not wanted is dropped when it ends.
		if t == nil || (t.id == "" && !t.failed) {
			t = s.ensureTask(image)
		}

		id, changed := t.id, t.changed
		if t.failed {
			reason = t.status
		}
		s.mu.Unlock()

		switch {
		case id != "":
			if found, err := s.engine.Image(ctx, id); err != nil || found.ID != "" {
				return id, "", err
			}
			s.markRemoved(t, id)
		case reason != "":
			return "", reason, nil
		}

		select {
		case <-ctx.Done():
			return "", "", fmt.Errorf("image %s is still being fetched: %w", image.Name, ctx.Err())
		case <-changed:
		}
	}
}

// unresolvedID is ID for an image that was unknown when the revision was applied. The engine then
// looks up its name, which must not lead to an image that another project has pushed.
func (s *Store) unresolvedID(ctx context.Context, r fsm.Revision) (id, reason string, err error) {
	if v := s.views.View(); r.ImageID == "" && v.HasIsolatedProject() {
		found, err := s.engine.Image(ctx, r.Spec.Image)
		if err == nil && v.IsForeignImage(r.Spec, found.Fingerprint) {
			reason = fmt.Sprintf("image %s on %s belongs to another project: run 'orchctl push %s' for this one, and apply again",
				r.Spec.Image, s.cfg.Node, fsm.CommandArgument(r.Spec.Image, "IMAGE"))
		}
		return "", reason, err
	}
	return r.ImageID, "", nil
}

// markRemoved schedules a new fetch of an image that was removed outside orch.
func (s *Store) markRemoved(t *imageTask, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.id == id {
		t.id = ""
		t.status = removedOutside
		t.nextAttempt = time.Time{}
		s.wake()
	}
}
