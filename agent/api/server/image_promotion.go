package server

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// promotionRoutes let one project deploy the images that another runs.
var promotionRoutes = []route{
	{"GET /v1/projects/{name}/images", withHistory((*Server).runningImages), deploy, projectInPath, read("apply")},
}

func (s *Server) runningImages(w http.ResponseWriter, r *http.Request) {
	v, project := s.view(), r.PathValue("name")
	history := v.History(project)
	out := api.RunningImages{Images: map[string]string{}}

	var services []fsm.Service
	for _, name := range distinct(r.URL.Query()["service"]) {
		i := slices.IndexFunc(v.Services, func(sv fsm.Service) bool {
			return sv.Spec.Project == project && sv.Spec.NameInFile() == name && !sv.Removing
		})
		if i < 0 {
			writeError(w, fmt.Errorf("%w: %.80q in project %s: apply the file there first",
				fsm.ErrNoSuchService, name, project))
			return
		}

		sv := v.Services[i]
		newest := sv.Newest()
		latest := history.Current()
		entry, _ := latest.Service(sv.Name)
		image, _ := v.Image(newest.ImageKey())

		problem := ""
		switch {
		case newest.Outcome == fsm.Failed:
			problem = "its update has failed: apply a working version there, or roll it back"
		case newest.Outcome != fsm.Good || slices.Contains(latest.Request.Remaining, sv.Name):
			problem = "its update is unfinished; see 'orchctl history -p " + project + "'"
		case latest.Result() == fsm.Failed && entry.Rollout == newest.Number: // the others have the earlier version
			problem = "it has kept the version of a deployment that failed: apply a working one there, or roll that back"
		case !slices.ContainsFunc(image.Copies, func(c fsm.ImageCopy) bool { return c.Has }):
			problem = "no node has its image: apply the file there again"
		}

		if problem != "" {
			writeError(w, fmt.Errorf("%w: service %s: %s", fsm.ErrProjectConflict, sv.Name, problem))
			return
		}

		services = append(services, sv)
		out.Images[name] = newest.Fingerprint
		if newest.Digest != "" {
			repository, _, _ := strings.Cut(newest.Spec.Image, "@")
			out.Images[name] = repository + "@" + newest.Digest
		}
	}

	out.Commit = imagesCommit(history, services)
	writeJSON(w, http.StatusOK, out)
}

// imagesCommit returns the commit of the first apply that gave the services all of their present images, and
// changed at least one. It returns "" if no single apply did, or if the history no longer shows it.
func imagesCommit(history fsm.ProjectHistory, services []fsm.Service) string {
	for _, d := range history.Deployments {
		matches, changed := d.Request.Command == fsm.CommandApply, false
		for _, sv := range services {
			keys, present := map[uint64]string{}, sv.Newest().ImageKey()
			for _, r := range sv.Revisions {
				keys[r.Number] = r.ImageKey()
			}

			entry, _ := d.Service(sv.Name)
			before, known := keys[entry.Rollout-1]

			// Revision differs from Rollout after an automatic rollback.
			matches = matches && keys[entry.Revision] == present && (!entry.Changed || keys[entry.Rollout] == present)
			isNewImage := entry.Rollout == 1 || (known && before != present)
			if entry.Changed && isNewImage {
				changed = true
			}
		}

		if matches && changed && d.Request.ImagesFrom != "" {
			return fsm.PlainText(d.Request.ImagesCommit)
		} else if matches && changed {
			return fsm.PlainText(d.Request.Commit)
		}
	}

	return ""
}

// imageOfKey resolves ApplyOptions.ImageKey. A scoped user's view has only the images of their projects.
func (s *Server) imageOfKey(key string) (api.ResolvedImage, error) {
	if _, ok := s.view().Image(key); !ok || strings.HasPrefix(key, "sha256:") {
		return api.ResolvedImage{}, fmt.Errorf("%w: image_key=%.80q: expected the key of a built image",
			api.ErrBadRequest, key)
	}
	return api.ResolvedImage{Image: fsm.Image{Fingerprint: key}}, nil
}

// nameImage gives the image of ApplyOptions.ImageKey the name that spec has for it, as a push would.
func (s *Server) nameImage(r *http.Request, spec appspec.Spec) error {
	c := fsm.KeepImage{Key: r.URL.Query().Get("image_key"), Name: spec.Image, By: s.callerName(r)}
	if c.Key == "" {
		return nil
	}
	if s.view().IsIsolated(spec.Project) {
		c.Project = spec.Project
	}
	return s.commitCommand(r.Context(), idempotent, c)
}
