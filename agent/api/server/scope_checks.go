package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"orch/agent/api"
	"orch/agent/api/scope"
	"orch/agent/api/stats"
	"orch/fsm"
	"orch/fsm/appspec"
)

// The checks in this file are for what the state alone cannot decide. All pass an unscoped admin.

// checkSubmittedSpec refuses what the user may not send, before the spec is compared with the state.
func (s *Server) checkSubmittedSpec(r *http.Request, spec appspec.Spec) error {
	if err := s.checkOpenedBackups(r, byProject(spec.Project)); err != nil {
		return err
	}
	return s.checkScope(r.Context(), func(a scope.Access) error {
		if query := r.URL.Query(); query.Get("share") == "1" || query.Get("shadowed") == "1" {
			return scope.ErrShare
		}
		return a.CheckProject(spec.Project)
	})
}

// sealSpec seals the secrets of a resolved spec, and checks it against the caller's scope.
func (s *Server) sealSpec(ctx context.Context, spec appspec.Spec) (appspec.Spec, error) {
	sealed, err := s.backend.Keys.Seal(spec)
	if err != nil {
		return sealed, err
	}
	return sealed, s.checkScope(ctx, func(a scope.Access) error { return cmp.Or(a.CheckSpec(sealed), a.CheckSecrets(spec, sealed)) })
}

// lookUpImage resolves the image of a spec. For a scoped user, another project's image is missing.
func (s *Server) lookUpImage(ctx context.Context, spec appspec.Spec, digest string) (api.ResolvedImage, error) {
	image, err := s.backend.ImageResolver.Image(ctx, spec, digest)
	if s.scope != nil && err == nil && image.Image != (fsm.Image{}) && !s.scope.access().MayRun(image.Image) {
		note := fmt.Sprintf("project %s does not have %s: run 'orchctl push -p %[1]s %s' where it was built",
			spec.Project, spec.Image, fsm.CommandArgument(spec.Image, "IMAGE"))
		return api.ResolvedImage{Missing: true, PushAdvice: note}, nil
	}
	return image, err
}

// checkImageKnown refuses an image that has not been resolved, for which each node would run whatever
// its engine has under that name.
func (s *Server) checkImageKnown(spec appspec.Spec, image api.ResolvedImage) error {
	if s.scope == nil {
		return nil
	}
	unresolved := image.Image == (fsm.Image{}) && image.Note != "" && !image.Unchecked
	if !image.Missing && !unresolved {
		return nil
	}
	return fmt.Errorf("%w: a scoped user needs an image from a registry, or one that was pushed for the project: %s",
		api.ErrForbidden, strings.Join(fsm.NoteMessages(imageNotes(image)), "; "))
}

func (s *Server) checkOffer(ctx context.Context, o api.ImageOffer) error {
	return s.checkScope(ctx, func(a scope.Access) error {
		return cmp.Or(a.CheckProject(o.Project), scope.CheckImageName(o.Name), a.CheckImageKey(o.Key))
	})
}

// checkHasImage keeps a user who knows only the key of another project's image from claiming it. A client
// that has the image also knows its layers, which the API shows to no user.
func (s *Server) checkHasImage(ctx context.Context, o api.ImageOffer) error {
	if s.scope == nil || !s.scope.access().HidesImage(o.Key) {
		return nil
	}
	details, err := s.backend.ImageSource.InspectImage(ctx, o.Key)
	if err == nil && !slices.Equal(details.Layers, o.Layers) {
		return fmt.Errorf("%w: the layers of image %s do not match its key: push it with 'orchctl push'", api.ErrForbidden, o.Name)
	}
	return err
}

// mayMountBundle keeps a digest from being enough to read another project's bundle.
func (s *Server) mayMountBundle(r *http.Request, digest string) bool {
	return s.scope == nil || s.scope.access().HasBundle(digest) || s.uploads.has(bundleUpload{s.callerName(r), digest})
}

type bundleUpload struct{ user, digest string }

// maxBundleUploads is enough for many applies at once, which need an upload only until their services have it.
const maxBundleUploads = 4096

// bundleUploads remembers the latest bundles that scoped users have uploaded to this node.
type bundleUploads struct {
	mu   sync.Mutex
	list []bundleUpload
}

func (b *bundleUploads) add(upload bundleUpload) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.list = append(b.list[max(0, len(b.list)+1-maxBundleUploads):], upload)
}

func (b *bundleUploads) has(upload bundleUpload) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Contains(b.list, upload)
}

// execInScope checks the service here, because a node that the request is forwarded to sees only this node.
func (s *Server) execInScope(ctx context.Context, o api.ExecRequest, streams api.ExecStreams) (int, error) {
	err := s.checkScope(ctx, func(a scope.Access) error {
		if err := a.CheckExec(o.Service); err != nil || o.Revision == 0 {
			return err
		}
		return a.CheckRollback(o.Service, o.Revision) // this also refuses the revision's host paths
	})
	if err = cmp.Or(err, s.checkRun(o)); err != nil {
		return 0, err
	}
	return s.backend.Executor.Exec(ctx, o, streams)
}

// ownCrashLogs leaves out those of an earlier service of that name, which may have been another project's.
func (s *Server) ownCrashLogs(logs []api.CrashLog) []api.CrashLog {
	return slices.DeleteFunc(logs, func(l api.CrashLog) bool {
		sv, ok := s.view().Service(l.Service)
		return s.scope != nil && (!ok || l.Ended.UnixMilli() < sv.Added)
	})
}

// withOwnTotals replaces the figures of the machines, which include other projects, with those of the
// services in out.
func withOwnTotals(out api.Stats, reports []stats.Report) api.Stats {
	var sum sampleSum
	for _, r := range reports {
		for _, sv := range out.Services {
			sum.add(r.Services[sv.Name])
		}
	}
	out.Cluster = sum.figures(out.Cluster.Replicas)
	for i, n := range out.Nodes {
		out.Nodes[i] = api.NodeStats{ID: n.ID, Targets: n.Targets}
	}
	return out
}
