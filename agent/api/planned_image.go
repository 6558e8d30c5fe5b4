package api

import (
	"cmp"
	"fmt"
	"net/url"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Without a digest, an image's name may mean another image by the time of the apply: the client may have gone on
// through a node that lacks the build, or the engine may have stopped responding.

// PlanWithImage is a plan, and the image that it was made for.
type PlanWithImage struct {
	Plan
	// PlannedImage is for ApplyOptions. It is empty for an image with a digest, and from a node of 1.0.0.
	PlannedImage string `json:"planned_image,omitempty"`
}

// plannedImageOf identifies an image that has no digest.
func plannedImageOf(image fsm.Image) string {
	if image.Digest != "" {
		return ""
	}
	return cmp.Or(image.Fingerprint, image.ID)
}

// checkPlannedImage refuses an apply that would give the service another image than its plan has shown.
func checkPlannedImage(v *fsm.State, spec appspec.Spec, image ResolvedImage, query url.Values) error {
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
		ErrBadRequest, spec.Image, fsm.CommandArgument(spec.Image, "IMAGE"))
}
