package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// imageVolumesTimeout is how long a plan waits for an image's configuration.
const imageVolumesTimeout = 10 * time.Second

// planImage resolves the spec's image, and returns Plan.ImageVolumes and a note for each VOLUME that is
// not backed by a volume of the spec.
func (s *Server) planImage(
	r *http.Request, submitted *appspec.Spec,
) (image ResolvedImage, unused, notes []string, err error) {
	image, err = s.resolveImage(r, submitted)
	spec := *submitted
	reader := s.backend.ImageVolumes
	if err != nil || reader == nil {
		return image, nil, nil, err
	}

	ctx, cancel := context.WithTimeout(r.Context(), imageVolumesTimeout)
	defer cancel()

	paths, err := readImageVolumes(ctx, reader, spec.Image, image)
	notes = plan.ImageVolumeWarnings(spec, paths)

	var inUse []string
	if old, exists := s.view().Service(spec.Name); exists && !old.Removing {
		inUse = imageVolumesInUse(ctx, reader, old, paths)
		notes = append(notes, plan.ImageVolumeTakeovers(s.view(), spec, inUse)...)
	}
	unused = slices.DeleteFunc(paths, func(target string) bool { return plan.StoresPath(spec, target) || slices.Contains(inUse, target) })
	if err != nil {
		notes = append(notes, fmt.Sprintf("could not check whether %s has a VOLUME that is missing from 'volumes': %v", spec.Image, err))
	}

	return image, unused, notes, nil
}

// readImageVolumes returns the VOLUMEs of an image. The result is nil only if they are unknown.
func readImageVolumes(
	ctx context.Context, reader ImageVolumeReader, name string, image ResolvedImage,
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
	declared, _ := readImageVolumes(ctx, reader, r.Spec.Image, ResolvedImage{Image: fsm.Image{ID: r.ImageID, Fingerprint: r.Fingerprint, Digest: r.Digest}})
	if declared == nil { // the running image is unknown, so it may declare all of them
		return paths
	}
	return slices.DeleteFunc(paths, func(target string) bool {
		return !slices.ContainsFunc(declared, func(d string) bool {
			return strings.HasPrefix(d+"/", target+"/") || strings.HasPrefix(target, d+"/")
		})
	})
}
