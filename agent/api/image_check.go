package api

import (
	"context"
	"net/http"
	"slices"

	"orch/fsm"
)

// maxCheckedImages limits the keys of an ImageCheck.
const maxCheckedImages = 4096

// ImageCheck asks a node to look for images in its engine, and to correct its reports.
type ImageCheck struct {
	Keys []string `json:"keys"`
	// Registry also makes it query the registries of those that are missing.
	Registry bool `json:"registry,omitempty"`
}

// ImageChecker compares the reports about images with the engines, where a prune may have removed some.
type ImageChecker interface {
	// CheckImages runs a check on this node, and returns for each key whether it has the image.
	CheckImages(ctx context.Context, c ImageCheck) ([]bool, error)
	// RefreshImages runs a check on every node that responds promptly.
	RefreshImages(ctx context.Context, c ImageCheck)
}

func (s *Server) checkImages(w http.ResponseWriter, r *http.Request, c ImageCheck) {
	switch {
	case s.backend.ImageChecker == nil:
		writeError(w, badRequestf("this node cannot check images"))
	case len(c.Keys) > maxCheckedImages:
		writeError(w, badRequestf("keys: expected at most %d, got %d", maxCheckedImages, len(c.Keys)))
	default:
		has, err := s.backend.ImageChecker.CheckImages(r.Context(), c)
		reply(w, has, err)
	}
}

// CheckImages returns for each key whether the node has the image now.
func (c *Client) CheckImages(ctx context.Context, check ImageCheck) (has []bool, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/node/image/check", check, &has)
	return has, err
}

// refreshImages brings the reports about images up to date, also in this node's view.
func (s *Server) refreshImages(ctx context.Context, c ImageCheck) {
	v := s.wholeView()
	keys := slices.Compact(slices.Sorted(slices.Values(c.Keys)))
	keys = slices.DeleteFunc(keys, func(key string) bool { _, kept := v.Image(key); return !kept })
	if s.backend.ImageChecker == nil || len(keys) == 0 {
		return
	}
	for c.Keys = range slices.Chunk(keys, maxCheckedImages) {
		s.backend.ImageChecker.RefreshImages(ctx, c)
	}
	s.backend.Proposer.CatchUp(ctx)
}

// refreshAllImages precedes a drain, which has to know the images that only its node has.
func (s *Server) refreshAllImages(ctx context.Context) {
	var all ImageCheck
	for _, image := range s.view().Images {
		all.Keys = append(all.Keys, image.Key)
	}
	s.refreshImages(ctx, all)
}

// refreshImagesOf brings fsm.State.ImageLost up to date for revisions. It queries a registry only about an image
// that no node has.
func (s *Server) refreshImagesOf(ctx context.Context, revisions ...fsm.Revision) {
	var keys []string
	for _, r := range revisions {
		keys = append(keys, r.ImageKey())
	}
	s.refreshImages(ctx, ImageCheck{Keys: keys})
	v := s.wholeView()
	keys = slices.DeleteFunc(keys, func(key string) bool {
		image, _ := v.Image(key)
		return !image.FromRegistry() || len(v.ImageHolders(image)) > 0
	})
	s.refreshImages(ctx, ImageCheck{Keys: keys, Registry: true})
}

// refreshProjectImages precedes the plan of a project's rollback. That plan reports a target that does not exist.
func (s *Server) refreshProjectImages(r *http.Request, req ProjectRollbackRequest) {
	v, project := s.wholeView(), r.PathValue("name")
	to, _ := v.History(project).Deployment(req.To)
	if req.Atomic {
		to, _ = v.History(project).AtomicRollback()
	} else if req.To == 0 {
		to, _ = v.DefaultRollback(project)
	}
	s.refreshImagesOf(r.Context(), v.RevisionsToRun(to)...)
}

// checkRollbackImage refuses the rollback of a service to a revision whose image is lost; 0 selects the default.
func (s *Server) checkRollbackImage(ctx context.Context, sv fsm.Service, to uint64) error {
	if target, ok := sv.RollbackTarget(); ok && to == 0 {
		to = target.Number
	}
	i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == to })
	if i < 0 {
		return nil // the plan reports that
	}
	s.refreshImagesOf(ctx, sv.Revisions[i])
	return s.wholeView().CheckRollbackImage(sv, sv.Revisions[i])
}
