package plan

import (
	"crypto/sha256"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// ImageVolumeWarnings names the VOLUMEs among paths that the spec does not store.
func ImageVolumeWarnings(spec appspec.Spec, paths []string) (warnings []string) {
	names := volumeNames(spec)
	effect := "a replica starts without it on another node, as after a drain or rebalancing"
	if spec.WithDefaults().Scale.Max == 1 {
		effect = "once the container has written there, it is updated stop-first, and holds up drains"
	}

	for _, target := range paths {
		if StoresPath(spec, target) {
			continue
		}
		name := unusedVolumeName(spec.Name, names)
		names = append(names, name)
		warnings = append(warnings, fmt.Sprintf("the image's VOLUME %s is not in a volume, so each container has its own "+
			"data there, which has no backup and cannot move; %[3]s: for data that can move, "+
			"add 'volumes: [{name: %[2]s, target: %[1]s}]' (Compose: '%[2]s:%[1]s')", target, name, effect))
	}
	return warnings
}

// ScalesUnasked reports whether a service may get several containers only because its file does not say otherwise.
func ScalesUnasked(v *fsm.State, spec appspec.Spec) bool {
	sv, _ := v.Service(spec.Name)
	isScaledByHand := sv.Manual > 1 && !sv.Removing
	return spec.Source.DefaultScale && spec.Scale.Max > 1 && !isScaledByHand
}

// CheckImageVolumes refuses a spec that would lose what it writes to the VOLUMEs at paths without having asked for
// replicas. Only the container of a service with scale.max: 1 stays with such data.
func CheckImageVolumes(v *fsm.State, spec appspec.Spec, paths []string) error {
	isAtRisk := func(target string) bool { return !StoresPath(spec, target) && !appspec.IsScratchDirectory(target) }
	i := slices.IndexFunc(paths, isAtRisk)
	if i < 0 || v.AtLevel() < fsm.SafeDefaultsLevel || !ScalesUnasked(v, spec) {
		return nil
	}

	return fmt.Errorf("%w: the image's VOLUME %s is not in a volume, and scale.max defaults to %d, so an update, a "+
		"drain or scaling would start containers without its data: add 'volumes: [{name: %s, target: %[2]s}]' to keep "+
		"the data, 'scale: {max: 1}' for one container that stays on its node, or 'scale: {max: %[3]d}' if the data "+
		"may be lost", fsm.ErrVolumeConflict, paths[i], spec.Scale.Max, unusedVolumeName(spec.Name, volumeNames(spec)))
}

func volumeNames(spec appspec.Spec) (names []string) {
	for _, v := range spec.Volumes {
		names = append(names, v.Name)
	}
	return names
}

func stopsFirstForImageData(v *fsm.State, spec appspec.Spec) bool {
	sv, _ := v.Service(spec.Name)
	return v.StopsFirstForImageData(sv)
}

// checkLeavesNoImageData refuses to take the users of a volume away from what they have written to a VOLUME of their
// image.
func checkLeavesNoImageData(v *fsm.State, key, to string) error {
	for _, row := range v.VolumeUsersWithImageData(key) {
		n, _ := v.Node(row.Node)
		isGivenUp := n.AbandonData || n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft
		if row.Node != to && !isGivenUp {
			return fmt.Errorf("%w: %s/%d would move with volume %s, and leave its data in the image's VOLUME %s on %s: "+
				"mount a volume there, or a tmpfs if it needs no data", fsm.ErrVolumeConflict, row.Service, row.Number,
				key, row.ImageData, row.Node)
		}
	}
	return nil
}

// takesOverImageVolume reports whether a volume gets the data of the image's VOLUME at its target.
func takesOverImageVolume(v *fsm.State, spec appspec.Spec, volume appspec.Volume) bool {
	if len(spec.Before) > 0 || len(v.Rows(spec.Name)) != 1 {
		return false
	}
	isNew := len(v.DirectoriesOf(volume.Name)) == 0
	return isNew && StateWithSpec(v, spec).StopsFirst(spec)
}

// ImageVolumeTakeovers describes what happens to the data of each VOLUME that an update puts into a
// volume.
func ImageVolumeTakeovers(v *fsm.State, spec appspec.Spec, inUse []string) (notes []string) {
	for _, target := range inUse {
		if !StoresPath(spec, target) {
			continue
		}
		i := slices.IndexFunc(spec.Volumes, func(x appspec.Volume) bool { return path.Clean(x.Target) == target })
		if i >= 0 && takesOverImageVolume(v, spec, spec.Volumes[i]) {
			notes = append(notes, fmt.Sprintf("volume %s takes over the data that the container has in the image's VOLUME %s",
				spec.Volumes[i].Name, target))
			continue
		}
		notes = append(notes, fmt.Sprintf("existing data in the image's VOLUME %s may not be migrated: it stays in .image-volumes in each node's volume directory. "+
			"It is migrated if the service has one container, no 'before', and a new volume with exactly that target", target))
	}
	return notes
}

// StoresPath reports whether the spec says where a VOLUME is stored: something is mounted exactly
// there, or the nearest mount above it is a volume. The engine follows the same rule.
func StoresPath(spec appspec.Spec, target string) bool {
	for dir := target; dir != "/"; dir = path.Dir(dir) {
		switch {
		case slices.ContainsFunc(spec.Volumes, func(v appspec.Volume) bool { return path.Clean(v.Target) == dir }):
			return true
		case slices.ContainsFunc(spec.Bundles, func(b appspec.Bundle) bool { return b.Target == dir }):
			return dir == target
		case dir == "/tmp", slices.Contains(spec.Tmpfs, dir), slices.ContainsFunc(spec.Mounts, func(m appspec.Mount) bool { return m.Target == dir }):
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

// HeldImageNote says why a service keeps its running image instead of the one that name resolves to,
// or returns "" if it does not. builtAt is when a node's engine gave the image that name, in ms, or 0.
func HeldImageNote(sv fsm.Service, name string, image fsm.Image, builtAt int64) string {
	for _, r := range sv.RolledBackImages {
		unchanged := r.Name == name && image.Digest == "" && r.Key == image.Fingerprint && builtAt <= r.At
		if r.Held && unchanged && !sv.Removing {
			when := fmt.Sprint("revision ", r.Revision)
			if r.Revision == 0 {
				when = "before the restore"
			}
			return fmt.Sprintf("the service keeps its running image until %s is built or pushed again, "+
				"because that image (%s, %s) was rolled back", name, shortImageKey(r.Key), when)
		}
	}
	return ""
}

// rolledBackImageWarning warns if a new revision brings in an image that a service of the project was
// rolled back from, or runs a one-time service on it again.
func rolledBackImageWarning(v *fsm.State, spec appspec.Spec, image fsm.Image) string {
	is := func(key string) bool { return key != "" && (key == image.Digest || key == image.Fingerprint) }
	own, _ := v.Service(spec.Name)

	// With mounted code, an unchanged image says nothing about the version that runs.
	runsImageAgain := spec.RunOnce && len(spec.Bundles) == 0 && reflect.DeepEqual(spec.Files, own.Spec.Files)
	if is(own.Newest().ImageKey()) && !runsImageAgain {
		return ""
	}

	for _, sv := range slices.Concat([]fsm.Service{own}, v.Services) {
		for _, r := range sv.RolledBackImages {
			if sv.Spec.Project == spec.Project && is(r.Key) {
				warning := fmt.Sprintf("this deploys the image %s (%s), which was rolled back",
					spec.Image, shortImageKey(r.Key))
				if r.Revision == 0 {
					return warning + " before the restore"
				}
				return fmt.Sprintf("%s: see revision %d in 'orchctl history %s'", warning, r.Revision, sv.Name)
			}
		}
	}

	return ""
}

// shortImageKey abbreviates a digest or a fingerprint as 'orchctl images' does.
func shortImageKey(key string) string { return shortImageID(key[strings.Index(key, ":")+1:]) }

// imageFetchProgress describes an image that a node is fetching for a rollback with data, or returns "".
func imageFetchProgress(v *fsm.State, h fsm.ProjectHistory) string {
	for _, r := range v.DataRollbackRevisions(h) {
		image, tracked := v.Image(r.ImageKey())
		for _, row := range v.Rows(r.Spec.Name) {
			if c := image.On(row.Node); tracked && !c.Has && !c.Failed {
				return fmt.Sprintf("fetching image %s on %s", r.Spec.Image, row.Node)
			}
		}
	}
	return ""
}
