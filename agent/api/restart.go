package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
)

// movedTagTimeout is how long a restart waits to learn whether the tag has moved.
const movedTagTimeout = 4 * time.Second

// Restarted is the response to a restart.
type Restarted struct {
	// Revision is the one that the restart has created. It is 0 if that is unknown.
	Revision uint64 `json:"revision,omitempty"`
	// Note says that the image's tag has moved, or that this could not be checked.
	Note string `json:"note,omitempty"`
}

// restart replaces the containers of a service with new ones of the same image.
func (s *Server) restart(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Why string `json:"why"`
	}
	sv, err := s.lookupService(r)
	if err == nil {
		err = readJSON(w, r, &body)
	}

	deployment, headerErr := s.deploymentOf(r)
	err = cmp.Or(err, headerErr, s.view().CheckNoDataRollback(sv.Spec.Project))
	if err == nil && sv.Stopped && !sv.Asleep {
		err = fmt.Errorf("%w: service %s is stopped: run 'orchctl start %[2]s' to start it", ErrBadRequest, sv.Name)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	// A command without an image keeps that of the newest revision.
	c := fsm.PutService{Spec: sv.Spec, Base: sv.Newest().Number, Restart: rand.Text(), By: s.callerName(r),
		Why: body.Why, Deployment: deployment}
	lookupCtx, cancel := context.WithTimeout(r.Context(), movedTagTimeout)
	defer cancel()

	result := Restarted{Revision: c.Base + 1}
	now, err := s.lookUpImage(lookupCtx, sv.Spec, "")
	switch {
	case err != nil || now.Unchecked:
		result.Note = fmt.Sprintf("could not check whether the tag %s has moved; the service keeps its image", sv.Spec.Image)
	case !hasImage(sv, sv.Spec.Image): // it was missing at the apply, and may have been pushed since
		c.ImageID = now.ID
		c.Fingerprint = now.Fingerprint
		c.Digest = now.Digest
	case plan.HeldImageNote(sv, sv.Spec.Image, now.Image, now.BuiltAt) != "": // an apply would not deploy it either
	case sv.Newest().Retagged(sv.Spec, now.Image):
		result.Note = fmt.Sprintf("the tag %s has moved to another image; the service keeps its image, and 'orchctl apply' deploys the new one", sv.Spec.Image)
	}

	reply(w, result, s.commitCommand(r.Context(), idempotent, c))
}

// hasImage reports whether a service's newest revision has resolved that image name.
func hasImage(sv fsm.Service, name string) bool {
	r := sv.Newest()
	return r.Spec.Image == name && (r.ImageKey() != "" || r.ImageID != "")
}

// RestartService is Restart with the node's response.
func (c *Client) RestartService(ctx context.Context, service, why string) (r Restarted, err error) {
	path := "/v1/services/" + url.PathEscape(service) + "/restart"
	return r, c.call(ctx, http.MethodPost, path, map[string]string{"why": why}, &r)
}

// Restart replaces every container of a service with a rolling update.
func (c *Client) Restart(ctx context.Context, service, why string) error {
	_, err := c.RestartService(ctx, service, why)
	return err
}
