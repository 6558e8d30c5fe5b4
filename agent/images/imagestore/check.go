package imagestore

import (
	"context"
	"fmt"
	"maps"
	"time"

	"orch/fsm"
)

// These are the times between queries of a registry about an image that no node has. Registries count requests.
const (
	registryRetryInterval = 10 * time.Minute
	registryCheckInterval = 24 * time.Hour
)

const (
	removedOutside  = "the image was removed outside orch"
	removedForSpace = "removed to free disk space"
)

// Check reports whether the engine has an image now, and corrects this node's report. It fetches nothing.
func (s *Store) Check(ctx context.Context, key string) (bool, error) {
	v := s.views.View()
	image, kept := v.Image(key)
	if !kept {
		return false, nil
	}

	t, id := s.taskOf(key)
	var found LocalImage
	var err error
	if id != "" {
		found, err = s.engine.Image(ctx, id)
	} else {
		found, _, err = s.lookUpLocal(ctx, image)
	}
	if err != nil {
		return false, fmt.Errorf("%w: %w", errEngineUnavailable, err)
	}

	if found.ID == "" {
		if id != "" {
			s.markRemoved(t, id)
		}
		s.reportMissing(ctx, v, image)
		return false, nil
	}

	if image.On(s.cfg.Node).Has {
		return true, nil
	}
	if t != nil { // it reports the image once that is on disk
		return id != "", nil
	}
	if err := s.cfg.Sync(); err != nil {
		return false, err
	}

	s.proposeReport(ctx, fsm.HaveImage{Node: s.cfg.Node, Key: key, Has: true})
	return true, nil
}

// taskOf returns an image's task, if it has one, and the ID that the task has found.
func (s *Store) taskOf(key string) (t *imageTask, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t = s.tasks[key]; t == nil {
		return nil, ""
	}
	return t, t.id
}

// reportMissing corrects the state if it suggests that an image is available which this node does not have.
func (s *Store) reportMissing(ctx context.Context, v *fsm.State, image fsm.KeptImage) {
	isOlderLevel := v.AtLevel() < fsm.IntegrityLevel
	report := fsm.HaveImage{Node: s.cfg.Node, Key: image.Key}
	switch {
	case isOlderLevel && image.FromRegistry(): // that level would refuse a rollback, although the registry has it
	case image.On(s.cfg.Node).Has:
		report.Removed, report.Reason = !isOlderLevel, s.removalReason(image)
		s.proposeReport(ctx, report)
	case len(image.Copies) == 0: // the nodes that had it left at an older level
		s.proposeReport(ctx, report)
	}
}

// removalReason says why an image is gone that the state still lists on this node. The report of freeDiskSpace
// may be under way, lost, or not yet in this node's view.
func (s *Store) removalReason(image fsm.KeptImage) string {
	if freed, _ := s.freedCopies.Load(image.Key); freed == image.On(s.cfg.Node) {
		return removedForSpace
	}
	return removedOutside
}

// CheckRegistry reports to the cluster whether this node could pull an image that it does not have, and returns that.
func (s *Store) CheckRegistry(ctx context.Context, key string) bool {
	v := s.views.View()
	image, _ := v.Image(key)
	if v.AtLevel() < fsm.IntegrityLevel || !image.FromRegistry() || s.cfg.QueryRegistry == nil {
		return false
	}

	var err error
	for _, name := range s.registryNames(image) {
		if err = s.cfg.QueryRegistry(ctx, name, key); err == nil {
			break
		}
	}

	image, _ = s.views.View().Image(key)
	own := image.On(s.cfg.Node)
	if t, _ := s.taskOf(key); t != nil || ctx.Err() != nil { // a task reports the result of its own pulls
		return err == nil
	}

	report := fsm.HaveImage{Node: s.cfg.Node, Key: key, Removed: true, Reason: "only its registry has the image"}
	if err != nil {
		report.Failed, report.Reason = true, toSingleLine(err).Error()
	}
	if report.Failed != own.Failed {
		s.proposeReport(ctx, report)
	}

	return err == nil
}

// runChecks keeps the reports true for the images that have no task, such as those of earlier revisions.
func (s *Store) runChecks(ctx context.Context) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	queried := map[string]time.Time{} // when each image's registry was last queried
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			s.checkImages(ctx, queried)
		}
	}
}

func (s *Store) checkImages(ctx context.Context, queried map[string]time.Time) {
	v := s.views.View()
	if _, member := v.Node(s.cfg.Node); !member {
		return
	}

	maps.DeleteFunc(queried, func(key string, _ time.Time) bool {
		image, kept := v.Image(key)
		return !kept || image.On(s.cfg.Node).Has
	})

	var missing []string
	for _, image := range v.Images {
		if t, _ := s.taskOf(image.Key); t != nil {
			continue
		}
		if has, err := s.Check(ctx, image.Key); !has && err == nil {
			missing = append(missing, image.Key)
		}
	}

	for _, key := range missing {
		v = s.views.View()
		image, _ := v.Image(key)
		interval := registryCheckInterval
		if image.On(s.cfg.Node).Failed {
			interval = registryRetryInterval
		}
		if len(s.nodesWithImage(v, image)) == 0 && time.Since(queried[key]) >= interval {
			queried[key] = time.Now()
			s.CheckRegistry(ctx, key)
		}
	}
}
