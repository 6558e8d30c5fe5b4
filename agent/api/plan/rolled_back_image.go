package plan

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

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
