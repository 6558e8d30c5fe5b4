package api

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"orch/fsm"
)

// imageVolumesTimeout is how long a plan waits for an image's configuration.
const imageVolumesTimeout = 10 * time.Second

// planImage resolves the spec's image, and adds a warning to its note for each VOLUME that is not
// backed by a volume of the spec. It also returns Plan.ImageVolumes.
func (s *Server) planImage(r *http.Request, spec fsm.Spec) (image ResolvedImage, unused []string, err error) {
	image, err = s.resolveImage(r, spec)
	reader, ok := s.backend.ImageResolver.(imageVolumeReader)
	if err != nil || !ok {
		return image, nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), imageVolumesTimeout)
	defer cancel()
	paths, err := readImageVolumes(ctx, reader, spec.Image, image)
	notes := imageVolumeWarnings(spec, paths)
	var inUse []string
	if old, exists := s.view().Service(spec.Name); exists && !old.Removing {
		inUse = imageVolumesInUse(ctx, reader, old, paths)
		notes = append(notes, imageVolumeTakeovers(s.view(), spec, inUse)...)
	}
	unused = slices.DeleteFunc(paths, func(target string) bool { return storesPath(spec, target) || slices.Contains(inUse, target) })
	if err != nil {
		notes = append(notes, fmt.Sprintf("could not check whether %s has a VOLUME that is missing from 'volumes': %v", spec.Image, err))
	}
	if image.Note != "" {
		notes = append(notes, image.Note)
	}
	image.Note = strings.Join(notes, "; ")
	return image, unused, nil
}

// readImageVolumes returns the VOLUMEs of an image. The result is nil only if they are unknown.
func readImageVolumes(ctx context.Context, reader imageVolumeReader, name string, image ResolvedImage) ([]string, error) {
	paths, err := reader.ImageVolumes(ctx, name, image)
	readable := image.ID != "" || image.Digest != "" && image.Note == "" // from the engine or the registry
	if err != nil || len(paths) == 0 && !readable {
		return nil, err
	}
	return append([]string{}, paths...), nil
}

// imageVolumesInUse returns those of the paths at which a service's containers may have data outside
// of a volume.
func imageVolumesInUse(ctx context.Context, reader imageVolumeReader, sv fsm.Service, paths []string) []string {
	paths = slices.DeleteFunc(slices.Clone(paths), func(target string) bool { return storesPath(sv.Spec, target) })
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

func imageVolumeWarnings(spec fsm.Spec, paths []string) (warnings []string) {
	var names []string
	for _, v := range spec.Volumes {
		names = append(names, v.Name)
	}
	for _, target := range paths {
		if storesPath(spec, target) {
			continue
		}
		name := unusedVolumeName(spec.Name, names)
		names = append(names, name)
		warnings = append(warnings, fmt.Sprintf("the image's VOLUME %s is not in a volume, so each container has its own data there and loses it when it is scaled down or moves to another node, "+
			"which orch may do by itself to balance the nodes: "+
			"to keep it, add 'volumes: [{name: %s, target: %s}]' (Compose: '%s:%s')", target, name, target, name, target))
	}
	return warnings
}

// imageVolumeTakeovers describes what happens to the data of each VOLUME that an update puts into a
// volume.
func imageVolumeTakeovers(v *fsm.State, spec fsm.Spec, inUse []string) (notes []string) {
	for _, target := range inUse {
		if !storesPath(spec, target) {
			continue
		}
		i := slices.IndexFunc(spec.Volumes, func(x fsm.Volume) bool { return path.Clean(x.Target) == target })
		if i >= 0 && len(spec.Before) == 0 && len(v.Rows(spec.Name)) == 1 && len(v.DirectoriesOf(spec.Volumes[i].Name)) == 0 && stateWithSpec(v, spec).StopsFirst(spec) {
			notes = append(notes, fmt.Sprintf("volume %s takes over the data that the container has in the image's VOLUME %s",
				spec.Volumes[i].Name, target))
			continue
		}
		notes = append(notes, fmt.Sprintf("existing data in the image's VOLUME %s may not be migrated: it stays in .image-volumes in each node's volume directory. "+
			"It is migrated if the service has one container, no 'before', and a new volume with exactly that target", target))
	}
	return notes
}

// storesPath reports whether the spec says where a VOLUME is stored: something is mounted exactly
// there, or the nearest mount above it is a volume. The engine follows the same rule.
func storesPath(spec fsm.Spec, target string) bool {
	for dir := target; dir != "/"; dir = path.Dir(dir) {
		switch {
		case slices.ContainsFunc(spec.Volumes, func(v fsm.Volume) bool { return path.Clean(v.Target) == dir }):
			return true
		case slices.ContainsFunc(spec.Bundles, func(b fsm.Bundle) bool { return b.Target == dir }):
			return dir == target
		case dir == "/tmp", slices.Contains(spec.Tmpfs, dir), slices.ContainsFunc(spec.Mounts, func(m fsm.Mount) bool { return m.Target == dir }):
			return dir == target
		}
	}
	return false
}

// unusedVolumeName suggests a volume name that is not taken and is within the limit of 31
// characters.
func unusedVolumeName(service string, taken []string) string {
	if len(service) > 23 { // services that differ only in their suffix must not get the same volume
		service = fmt.Sprintf("%.16s-%.3x", service, sha256.Sum256([]byte(service)))
	}
	name := service + "-data"
	for n := 2; slices.Contains(taken, name); n++ {
		name = fmt.Sprintf("%s-data%d", service, n)
	}
	return name
}
