package server

import (
	"context"
	"net/http"
	"slices"

	"orch/agent/api"
	"orch/fsm"
)

var imageCheckRoutes = []route{
	nodeRoute("POST /v1/node/image/check", withBody((*Server).checkImages)),
}

// maxCheckedImages limits the keys of an ImageCheck.
const maxCheckedImages = 4096

// ImageChecker compares the reports about images with the engines, where a prune may have removed some.
type ImageChecker interface {
	// CheckImages runs a check on this node, and returns for each key whether it has the image.
	CheckImages(ctx context.Context, c api.ImageCheck) ([]bool, error)
	// RefreshImages runs a check on every node that responds promptly, and returns the keys that any has confirmed.
	RefreshImages(ctx context.Context, c api.ImageCheck) (confirmed []string)
}

func (s *Server) checkImages(w http.ResponseWriter, r *http.Request, c api.ImageCheck) {
	switch {
	case s.backend.ImageChecker == nil:
		writeError(w, api.BadRequestf("this node cannot check images"))
	case len(c.Keys) > maxCheckedImages:
		writeError(w, api.BadRequestf("keys: expected at most %d, got %d", maxCheckedImages, len(c.Keys)))
	default:
		has, err := s.backend.ImageChecker.CheckImages(r.Context(), c)
		reply(w, has, err)
	}
}

// refreshImages brings the reports about images up to date, also in this node's view.
func (s *Server) refreshImages(ctx context.Context, c api.ImageCheck) (unconfirmed []string) {
	v := s.wholeView()
	keys := slices.Compact(slices.Sorted(slices.Values(c.Keys)))
	keys = slices.DeleteFunc(keys, func(key string) bool { _, kept := v.Image(key); return !kept })
	if s.backend.ImageChecker == nil || len(keys) == 0 {
		return nil
	}
	var confirmed []string
	for c.Keys = range slices.Chunk(keys, maxCheckedImages) {
		confirmed = append(confirmed, s.backend.ImageChecker.RefreshImages(ctx, c)...)
	}
	s.backend.Proposer.CatchUp(ctx)
	return slices.DeleteFunc(keys, func(key string) bool { return slices.Contains(confirmed, key) })
}

// refreshAllImages precedes a drain, which has to know the images that only its node has.
func (s *Server) refreshAllImages(ctx context.Context) {
	var all api.ImageCheck
	for _, image := range s.view().Images {
		all.Keys = append(all.Keys, image.Key)
	}
	s.refreshImages(ctx, all)
}

// refreshImagesOf returns the whole view for planning a rollback to revisions. In it, an image that no node has is
// lost unless its registry has just confirmed it.
func (s *Server) refreshImagesOf(ctx context.Context, revisions ...fsm.Revision) *fsm.State {
	var keys []string
	for _, r := range revisions {
		keys = append(keys, r.ImageKey())
	}
	s.refreshImages(ctx, api.ImageCheck{Keys: keys})
	v := s.wholeView()
	keys = slices.DeleteFunc(keys, func(key string) bool {
		image, _ := v.Image(key)
		return !image.FromRegistry() || len(v.ImageHolders(image)) > 0
	})
	if v.AtLevel() < fsm.IntegrityLevel { // nodes query no registry
		return v
	}
	unconfirmed := s.refreshImages(ctx, api.ImageCheck{Keys: keys, Registry: true})
	return withFailedPulls(s.wholeView(), unconfirmed)
}

// withFailedPulls returns a view in which no node can pull these images, even one that has reported no failure.
func withFailedPulls(v *fsm.State, keys []string) *fsm.State {
	out := *v
	out.Images = slices.Clone(v.Images)
	for i, image := range v.Images {
		if !slices.Contains(keys, image.Key) {
			continue
		}
		var copies []fsm.ImageCopy
		for _, n := range v.Nodes {
			c := image.On(n.ID)
			if !c.Has && !c.Failed {
				c = fsm.ImageCopy{Node: n.ID, Failed: true, Reason: "its registry has not confirmed it"}
			}
			copies = append(copies, c)
		}
		out.Images[i].Copies = copies
	}
	return &out
}

// refreshProjectImages is refreshImagesOf for a project's rollback. Its plan reports a target that does not exist.
func (s *Server) refreshProjectImages(r *http.Request, req api.ProjectRollbackRequest) *fsm.State {
	v, project := s.wholeView(), r.PathValue("name")
	to, _ := v.History(project).Deployment(req.To)
	if req.Atomic {
		to, _ = v.History(project).AtomicRollback()
	} else if req.To == 0 {
		to, _ = v.DefaultRollback(project)
	}
	return s.refreshImagesOf(r.Context(), v.RevisionsToRun(to)...)
}

// checkRollbackImage refuses the rollback of a service to a revision whose image is lost; 0 selects the default.
func (s *Server) checkRollbackImage(ctx context.Context, sv fsm.Service, to uint64) error {
	if target, ok := s.view().RollbackTarget(sv); ok && to == 0 {
		to = target.Number
	}
	i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == to })
	if i < 0 {
		return nil // the plan reports that
	}
	return s.refreshImagesOf(ctx, sv.Revisions[i]).CheckRollbackImage(sv, sv.Revisions[i])
}
