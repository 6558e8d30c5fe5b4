package api

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

var serviceRoutes = []route{
	{"GET /v1/owners", (*Server).owners, deploy, filtered, read("apply")},
	{"POST /v1/check", withBody((*Server).checkTogether), deploy, checkedByHandler, read("apply")},
	{"POST /v1/plan", (*Server).plan, deploy, checkedByHandler, read("apply", "name", "image")},
	{"POST /v1/services", (*Server).apply, deploy, checkedByHandler, action("apply", "name", "image")},
	// The spec contains env, so the role read does not get it.
	{"GET /v1/services/{name}", (*Server).getSpec, deploy, serviceInPath, read("get")},
	{"DELETE /v1/services/{name}", (*Server).removeService, deploy, serviceInPath, action("service rm")},
	{"GET /v1/services/{name}/revisions", (*Server).history, anyRole, serviceInPath, read("history")},
	{"GET /v1/services/{name}/rollback", (*Server).planRollback, deploy, serviceInPath, read("rollback")},
	{"POST /v1/services/{name}/rollback", (*Server).rollBack, deploy, serviceInPath, action("rollback", "to")},
	{"POST /v1/services/{name}/restart", (*Server).restart, deploy, serviceInPath, action("restart")},
	{"POST /v1/services/{name}/scale", (*Server).scale, deploy, serviceInPath, action("scale", "count")},
}

// readSpec reads and validates the spec in a request body. It seals the secrets before returning.
func (s *Server) readSpec(w http.ResponseWriter, r *http.Request) (appspec.Spec, error) {
	var spec appspec.Spec
	if err := readJSON(w, r, &spec); err != nil {
		return spec, err
	}

	spec.Source = DecodeSource(r.URL.Query())
	if err := s.checkSubmittedSpec(r, spec); err != nil {
		return spec, err
	}

	spec, err := validSpec(spec)
	if err != nil {
		return spec, err
	}

	// Defaults and scopes depend on what was applied a moment ago, through any node.
	if err := s.catchUp(r.Context()); err != nil {
		return spec, err
	}

	v, restored := s.view(), r.URL.Query().Get("shadowed") == "1"
	spec, err = plan.Resolve(v, spec, plan.ResolveOptions{Restored: restored, KeepProject: r.URL.Query().Get("keep_project") == "1"})
	if err == nil && !restored {
		spec, err = s.unsealRenamedEnv(v, spec)
	}
	if err != nil {
		return spec, err
	}

	spec, err = s.sealSpec(r.Context(), spec)
	if err == nil {
		err = checkPreviewDatabase(s.wholeView(), s.backend.Unsealer, spec)
	}
	if restored { // after sealing, so that equal secrets compare equal
		spec = v.WithCurrentBackups(spec)
	}

	return spec, err
}

func (s *Server) plan(w http.ResponseWriter, r *http.Request) {
	spec, err := s.readSpec(w, r)
	if err == nil {
		err = cmp.Or(s.backend.Upgrader.CheckSupported(r.Context(), fsm.PutService{Spec: spec}),
			s.view().CheckNoDataRollback(spec.Project))
	}

	routesFreed := r.URL.Query().Get("routes_freed") == "1"
	if err == nil && r.URL.Query().Get("shadowed") != "1" && !routesFreed {
		err = s.view().CheckRoutes(spec)
	}
	if err == nil {
		err = s.view().VolumeConflict(spec, spec.Source.DataFrom)
	}

	var image ResolvedImage
	var imageVolumes, warnings []string
	if err == nil {
		image, imageVolumes, warnings, err = s.planImage(r, &spec)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	v := s.view()
	p := planOf(v, spec, image.Image, r.URL.Query().Get("restart") == "1")
	if !p.Idle() {
		c := s.putCommand(r, spec, image.Image, p.Base)
		c.Shadowed = c.Shadowed || routesFreed
		if err := s.dryRun(r.Context(), v, c); err != nil {
			writeError(w, err)
			return
		}
	}

	p.Digest = image.Digest
	p.Missing = image.Missing
	p.ImageVolumes = imageVolumes

	if image.Kept {
		p.Digest = "" // the apply would take it for the digest of the spec's image name
	}

	p.ImageUnchecked, p.RegistryDown = image.Unchecked, image.RegistryDown
	p.SetNotes(plan.Notes(v, spec, p, append(fsm.NewNotes("image-volume", nil, warnings...), imageNotes(image)...)))
	p.PlacementWarnings = s.placementWarnings(r.Context(), v, spec)
	writeJSON(w, http.StatusOK, PlanWithImage{p, plannedImageOf(image.Image)})
}

// apply creates or updates a service. The base parameter is the revision that the plan was based
// on.
func (s *Server) apply(w http.ResponseWriter, r *http.Request) {
	spec, err := s.readSpec(w, r)
	base, queryErr := queryInt(r, "base")
	var image ResolvedImage
	if err = errors.Join(err, queryErr); err == nil {
		err = s.checkBundles(r, spec)
	}
	if err == nil {
		err = s.checkDependencies(r, spec)
	}
	if err == nil {
		image, err = s.resolveImage(r, &spec)
	}
	if err == nil {
		err = s.checkImageKnown(spec, image)
	}
	if err == nil {
		v := s.view()
		err = cmp.Or(checkUnchangedSpec(v, spec, image), checkPlannedImage(v, spec, image, r.URL.Query()))
	}
	if err != nil {
		writeError(w, err)
		return
	}

	c := s.putCommand(r, spec, image.Image, uint64(base))
	c.Deployment, err = s.deploymentOf(r)
	if err = cmp.Or(err, CheckServiceSize(c)); err == nil {
		err = s.nameImage(r, spec)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	s.proposeAndReply(w, r, c)
}

// checkUnchangedSpec refuses an apply that could only bring a new image, if the node failed to look for one.
// An error from the registry is no reason to refuse.
func checkUnchangedSpec(v *fsm.State, spec appspec.Spec, image ResolvedImage) error {
	nodeFailed := image.Unchecked && !image.RegistryDown
	if !nodeFailed {
		return nil
	}
	sv, _ := v.Service(spec.Name)
	unchanged := hasImage(sv, spec.Image) && len(Diff(sv.Spec, spec)) == 0
	if !unchanged {
		return nil
	}
	return fmt.Errorf("%w: the spec is unchanged, and the node could not check for a new image: %s",
		ErrBadRequest, image.Note)
}

// resolveImage resolves the image of a plan or an apply. An empty result keeps the service's image.
// In place of an image that a user has rolled back, it returns the running one, and names that in spec.
func (s *Server) resolveImage(r *http.Request, spec *appspec.Spec) (ResolvedImage, error) {
	query := r.URL.Query()
	if key := query.Get("image_key"); key != "" {
		return s.imageOfKey(key)
	}
	sv, _ := s.view().Service(spec.Name)
	if query.Get("keep_image") == "1" && !sv.Removing && hasImage(sv, spec.Image) {
		return ResolvedImage{}, nil
	}
	image, err := s.lookUpImage(r.Context(), *spec, query.Get("digest"))
	note := plan.HeldImageNote(sv, spec.Image, image.Image, image.BuiltAt)
	asksForIt := spec.Image != sv.Spec.Image && query.Get("no_build") != "1"
	if err != nil || note == "" || asksForIt {
		return image, err
	}
	spec.Image, spec.Pull = sv.Spec.Image, sv.Spec.Pull
	running := fsm.Image{ID: sv.Newest().ImageID, Fingerprint: sv.Newest().Fingerprint, Digest: sv.Newest().Digest}
	return ResolvedImage{Image: running, Note: note, Kept: true}, nil
}

// ErrRegistryAccess means that a tag could not be resolved because the credentials for its registry
// were rejected or could not be read.
var ErrRegistryAccess = errors.New("no access to image")

func (s *Server) lookupService(r *http.Request) (fsm.Service, error) {
	sv, ok := s.view().Service(r.PathValue("name"))
	if !ok {
		return sv, fmt.Errorf("%w: %q", fsm.ErrNoSuchService, r.PathValue("name"))
	}
	return sv, nil
}

func (s *Server) history(w http.ResponseWriter, r *http.Request) {
	sv, err := s.lookupService(r)
	list := revisionHistory(s.view(), sv)
	if !s.identify(r).Role.Includes(fsm.RoleDeploy) { // the role of getSpec
		for _, revision := range list {
			plan.HideSpecValues(revision.Changes)
		}
	}
	reply(w, list, err)
}

// getSpec serves the spec of a service as it was applied. Sealed values stay sealed.
func (s *Server) getSpec(w http.ResponseWriter, r *http.Request) {
	sv, err := s.lookupService(r)
	revision, queryErr := queryInt(r, "revision")
	if err = errors.Join(err, queryErr); err != nil {
		writeError(w, err)
		return
	}
	if revision == 0 {
		sv.Spec.DefaultsLevel, sv.Spec.EnvSet = 0, nil // not keys of spec files
		writeJSON(w, http.StatusOK, sv.Spec)
		return
	}

	for _, v := range sv.Revisions {
		if v.Number == uint64(revision) {
			v.Spec.DefaultsLevel, v.Spec.EnvSet = 0, nil
			writeJSON(w, http.StatusOK, v.Spec)
			return
		}
	}

	writeError(w, fmt.Errorf("%w: service %s has no revision %d; run 'orchctl history %s' to list its revisions",
		ErrBadRequest, sv.Name, revision, sv.Name))
}
