package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// ImageResolver queries registries and the container engine about image names.
type ImageResolver interface {
	// Image resolves the image of a spec; the result is empty if the image is unknown. A digest from
	// an earlier plan is used as is.
	Image(ctx context.Context, s appspec.Spec, digest string) (api.ResolvedImage, error)
	// Login verifies registry credentials and seals the password.
	Login(ctx context.Context, host, user, password string) (fsm.PutRegistry, error)
}

// withImageLookups lets a request share the queries about images with the caller's other requests of that command.
func (s *Server) withImageLookups(r *http.Request) *http.Request {
	query := r.URL.Query()
	id := query.Get("lookup_id")
	if id == "" {
		return r
	}

	round, _ := strconv.Atoi(query.Get("lookup_round")) // 0 shares less
	lookups := api.ImageLookups{ID: fmt.Sprintf("%q %.64s", s.callerName(r), id), Round: round}
	return r.WithContext(api.WithImageLookups(r.Context(), lookups))
}

// resolveImage resolves the image of a plan or an apply. An empty result keeps the service's image.
// In place of an image that a user has rolled back, it returns the running one, and names that in spec.
func (s *Server) resolveImage(r *http.Request, spec *appspec.Spec) (api.ResolvedImage, error) {
	query := r.URL.Query()
	if key := query.Get("image_key"); key != "" {
		return s.imageOfKey(key)
	}
	sv, _ := s.view().Service(spec.Name)
	if query.Get("keep_image") == "1" && !sv.Removing && hasImage(sv, spec.Image) {
		return api.ResolvedImage{}, nil
	}
	image, err := s.lookUpImage(r.Context(), *spec, query.Get("digest"))
	note := plan.HeldImageNote(sv, spec.Image, image.Image, image.BuiltAt)
	asksForIt := spec.Image != sv.Spec.Image && query.Get("no_build") != "1"
	if err != nil || note == "" || asksForIt {
		return image, err
	}
	spec.Image, spec.Pull = sv.Spec.Image, sv.Spec.Pull
	running := fsm.Image{ID: sv.Newest().ImageID, Fingerprint: sv.Newest().Fingerprint, Digest: sv.Newest().Digest}
	return api.ResolvedImage{Image: running, Note: note, Kept: true}, nil
}

// hasImage reports whether a service's newest revision has resolved that image name.
func hasImage(sv fsm.Service, name string) bool {
	r := sv.Newest()
	return r.Spec.Image == name && (r.ImageKey() != "" || r.ImageID != "")
}

func imageNotes(i api.ResolvedImage) []fsm.CodedNote {
	if i.Kept {
		return fsm.NewNotes(fsm.CauseImageKept, nil, i.Note)
	}
	return append(fsm.NewNotes("image-lookup", nil, i.Note), fsm.NewNotes(fsm.CauseImageMissing, nil, i.PushAdvice)...)
}

// checkUnchangedSpec refuses an apply that could only bring a new image, if the node failed to look for one.
// An error from the registry is no reason to refuse.
func checkUnchangedSpec(v *fsm.State, spec appspec.Spec, image api.ResolvedImage) error {
	nodeFailed := image.Unchecked && !image.RegistryDown
	if !nodeFailed {
		return nil
	}
	sv, _ := v.Service(spec.Name)
	unchanged := hasImage(sv, spec.Image) && len(api.Diff(sv.Spec, spec)) == 0
	if !unchanged {
		return nil
	}
	return fmt.Errorf("%w: the spec is unchanged, and the node could not check for a new image: %s",
		api.ErrBadRequest, image.Note)
}

// plannedImageOf identifies an image that has no digest.
func plannedImageOf(image fsm.Image) string {
	if image.Digest != "" {
		return ""
	}
	return cmp.Or(image.Fingerprint, image.ID)
}

// checkPlannedImage refuses an apply that would give the service another image than its plan has shown.
func checkPlannedImage(v *fsm.State, spec appspec.Spec, image api.ResolvedImage, query url.Values) error {
	planned := query.Get("planned_image")
	if planned == "" || query.Get("image_key") != "" {
		return nil
	}

	result := image.Image
	if sv, _ := v.Service(spec.Name); result == (fsm.Image{}) && hasImage(sv, spec.Image) { // it keeps its image
		result = fsm.Image{ID: sv.Newest().ImageID, Fingerprint: sv.Newest().Fingerprint}
	}
	if planned == result.Fingerprint || planned == result.ID {
		return nil
	}

	return fmt.Errorf("%w: this node does not find the build of %s that the plan was made for: "+
		"run 'orchctl push %s' where it was built, and apply again",
		api.ErrBadRequest, spec.Image, fsm.CommandArgument(spec.Image, "IMAGE"))
}

// ImageVolumeReader reads the configuration of images.
type ImageVolumeReader interface {
	// ImageVolumes returns the paths of an image's VOLUME instructions. An unknown image has none.
	ImageVolumes(ctx context.Context, name string, image api.ResolvedImage) ([]string, error)
}

// imageVolumesTimeout is how long a plan waits for an image's configuration.
const imageVolumesTimeout = 10 * time.Second

// planImage resolves the spec's image, and returns Plan.ImageVolumes and a note for each VOLUME that is
// not backed by a volume of the spec.
func (s *Server) planImage(
	r *http.Request, submitted *appspec.Spec,
) (image api.ResolvedImage, unused, notes []string, err error) {
	image, err = s.resolveImage(r, submitted)
	spec := *submitted
	reader := s.backend.ImageVolumes
	if err != nil || reader == nil {
		return image, nil, nil, err
	}

	ctx, cancel := context.WithTimeout(r.Context(), imageVolumesTimeout)
	defer cancel()

	paths, err := readImageVolumes(ctx, reader, spec.Image, image)
	if err := plan.CheckImageVolumes(s.view(), spec, paths); err != nil && !isRestore(r) {
		return image, nil, nil, err
	}
	notes = plan.ImageVolumeWarnings(spec, paths)

	var inUse []string
	if old, exists := s.view().Service(spec.Name); exists && !old.Removing && !old.IsOnlyForRun() {
		inUse = imageVolumesInUse(ctx, reader, old, paths)
		notes = append(notes, plan.ImageVolumeTakeovers(s.view(), spec, inUse)...)
	}
	unused = slices.DeleteFunc(paths, func(target string) bool { return plan.StoresPath(spec, target) || slices.Contains(inUse, target) })
	if err != nil {
		notes = append(notes, fmt.Sprintf("could not check whether %s has a VOLUME that is missing from 'volumes': %v", spec.Image, err))
	}

	return image, unused, notes, nil
}

// checkUnplannedImageVolumes does the check of planImage for an apply that follows no plan. One that names the image
// of its plan is spared a second query of the registry.
func (s *Server) checkUnplannedImageVolumes(r *http.Request, spec appspec.Spec, image api.ResolvedImage) error {
	v, reader := s.view(), s.backend.ImageVolumes
	query := r.URL.Query()
	isPlanned := query.Get("digest") != "" || query.Get("planned_image") != ""
	if isPlanned || isRestore(r) || reader == nil || !plan.ScalesUnasked(v, spec) {
		return nil
	}

	ctx, cancel := context.WithTimeout(r.Context(), imageVolumesTimeout)
	defer cancel()

	paths, _ := readImageVolumes(ctx, reader, spec.Image, image) // as in a plan, a failure stops no deployment
	return plan.CheckImageVolumes(v, spec, paths)
}

// readImageVolumes returns the VOLUMEs of an image. The result is nil only if they are unknown.
func readImageVolumes(
	ctx context.Context, reader ImageVolumeReader, name string, image api.ResolvedImage,
) ([]string, error) {
	paths, err := reader.ImageVolumes(ctx, name, image)
	if err != nil {
		return nil, err
	}
	inEngine := image.ID != ""
	inRegistry := image.Digest != "" && image.Note == ""
	if len(paths) == 0 && !inEngine && !inRegistry {
		return nil, nil
	}
	return append([]string{}, paths...), nil
}

// imageVolumesInUse returns those of the paths at which a service's containers may have data outside
// of a volume.
func imageVolumesInUse(ctx context.Context, reader ImageVolumeReader, sv fsm.Service, paths []string) []string {
	paths = slices.DeleteFunc(slices.Clone(paths), func(target string) bool { return plan.StoresPath(sv.Spec, target) })
	if len(paths) == 0 {
		return nil
	}
	r := sv.Newest()
	declared, _ := readImageVolumes(ctx, reader, r.Spec.Image, api.ResolvedImage{Image: fsm.Image{ID: r.ImageID, Fingerprint: r.Fingerprint, Digest: r.Digest}})
	if declared == nil { // the running image is unknown, so it may declare all of them
		return paths
	}
	return slices.DeleteFunc(paths, func(target string) bool {
		return !slices.ContainsFunc(declared, func(d string) bool {
			return strings.HasPrefix(d+"/", target+"/") || strings.HasPrefix(target, d+"/")
		})
	})
}
