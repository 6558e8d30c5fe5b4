package control

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"orch/fsm"
)

const (
	// imageCheckTimeout bounds a query to a node about an image. Its engine may be busy with a prune.
	imageCheckTimeout = 10 * time.Second
	// imageCheckRetry is the wait before a node that did not confirm an image is queried again.
	imageCheckRetry = time.Second
)

// nodeImage is an image on a node.
type nodeImage struct{ node, key string }

// requiredImage is an image that an action relies on, and that its node has reported.
type requiredImage struct {
	nodeImage
	// bestEffort lets the action go ahead if the node cannot tell, because waiting would do more harm.
	bestEffort bool
}

// requiredImages returns the reports that must be confirmed before a command is proposed.
func requiredImages(v *fsm.State, command fsm.Command) (required []requiredImage) {
	switch c := command.(type) {
	case fsm.Renew:
		sv, _ := v.Service(c.Row.Service)
		row, _ := v.Container(c.Row.Service, c.Row.Number)
		next := sv.RevisionOf(fsm.Container{Build: c.Build})
		if image, needed := successorImage(v, row, next, c.Node); needed {
			// A stand-in covers for such a row, which is relaunched elsewhere if the node's engine is down.
			isCoveredMove := c.Node != row.Node && !v.StopsFirst(next.Spec) && !sv.IsWorker() &&
				!v.StopsFirstForImageData(sv)
			required = append(required, requiredImage{nodeImage{c.Node, image.Key}, isCoveredMove})
		}
	case fsm.FreezeMove:
		for _, volume := range v.MoveOf(c.ID) {
			for _, row := range v.VolumeRows(volume.Key) {
				sv, _ := v.Service(row.Service)
				if image, needed := successorImage(v, row, sv.RevisionOf(row), volume.Move.To); needed {
					required = append(required, requiredImage{nodeImage: nodeImage{volume.Move.To, image.Key}})
				}
			}
		}
	case fsm.RollBack:
		sv, _ := v.Service(c.Service)
		if i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == c.To }); i >= 0 {
			return oneCopyOf(v, sv.Revisions[i])
		}
	case fsm.FinishAtomic:
		to, _ := v.AtomicTarget(c.Project)
		return oneCopyOf(v, v.RevisionsToRun(to)...)
	case fsm.StopService:
		if c.Rollback != 0 {
			sv, _ := v.Service(c.Service)
			return dataRollbackImages(v, v.History(sv.Spec.Project))
		}
	case fsm.AdvanceDataRollback:
		if c.Failure == "" {
			return dataRollbackImages(v, v.History(c.Project))
		}
	}

	return required
}

// oneCopyOf returns a copy of each revision's image. If it is gone, the next pass tries another, until the plan
// sees that the image is lost.
func oneCopyOf(v *fsm.State, revisions ...fsm.Revision) (required []requiredImage) {
	if v.AtLevel() < fsm.IntegrityLevel { // nodes do not correct every report
		return nil
	}
	for _, r := range revisions {
		image, _ := v.Image(r.ImageKey())
		if holders := v.ImageHolders(image); len(holders) > 0 {
			required = append(required, requiredImage{nodeImage: nodeImage{holders[0], image.Key}, bestEffort: true})
		}
	}
	return required
}

// imageChecker holds back the actions of one loop until the nodes have confirmed their images, because a report may
// be older than a prune. A node that lacks an image corrects its report, which changes the plan. The queries run
// beside the loop, so that a slow node delays no other action.
type imageChecker struct {
	cfg      *Config
	finished chan struct{} // 1-buffered
	queries  sync.WaitGroup

	mu      sync.Mutex
	results map[nodeImage]imageResult
}

// imageResult is the outcome of a query. It is zero while that runs.
type imageResult struct {
	at           time.Time
	has, unknown bool
}

func newImageChecker(cfg *Config) *imageChecker {
	return &imageChecker{cfg: cfg, finished: make(chan struct{}, 1), results: map[nodeImage]imageResult{}}
}

func (c *imageChecker) kick() <-chan struct{} { return c.finished }

// confirmedActions returns the actions that may be proposed now, and starts the queries for the others.
func (c *imageChecker) confirmedActions(ctx context.Context, v *fsm.State, plan []Action) (confirmed []Action) {
	if c.cfg.HasImage == nil {
		return plan
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	keep := map[nodeImage]bool{}
	for _, a := range plan {
		required := requiredImages(v, a.Command)
		ready, pending := true, false
		for _, image := range required {
			result := c.resultOf(ctx, image.nodeImage)
			pending = pending || result.at.IsZero()
			ready = ready && (result.has || (result.unknown && image.bestEffort))
		}
		if ready {
			confirmed = append(confirmed, a)
			continue
		}

		for _, image := range required {
			if pending || time.Since(c.results[image.nodeImage].at) < imageCheckRetry {
				keep[image.nodeImage] = true
			}
		}
	}

	maps.DeleteFunc(c.results, func(image nodeImage, r imageResult) bool { return !r.at.IsZero() && !keep[image] })
	return confirmed
}

// resultOf returns the result for an image, and starts a query if there is none. The caller must hold c.mu.
func (c *imageChecker) resultOf(ctx context.Context, image nodeImage) imageResult {
	result, started := c.results[image]
	if !started {
		c.results[image] = result
		c.queries.Go(func() { c.query(ctx, image) })
	}
	return result
}

func (c *imageChecker) query(ctx context.Context, image nodeImage) {
	queryCtx, cancel := context.WithTimeout(ctx, imageCheckTimeout)
	defer cancel()
	has, err := c.cfg.HasImage(queryCtx, image.node, image.key)
	if err != nil && ctx.Err() == nil {
		c.cfg.Logger.Warn("a node did not confirm an image", "peer", image.node, "key", image.key, "reason", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.results[image] = imageResult{at: time.Now(), has: has, unknown: err != nil}
	select {
	case c.finished <- struct{}{}:
	default:
	}
}
