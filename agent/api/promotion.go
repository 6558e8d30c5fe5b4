package api

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"orch/fsm"
)

// promotionRoutes let one project deploy the images that another runs.
var promotionRoutes = []route{
	{"GET /v1/projects/{name}/images", withHistory((*Server).runningImages), deploy, projectInPath, read("apply")},
	{"POST /v1/images/{key}/plan", withImage((*Server).planWithImage), deploy, checkedByHandler, read("apply", "name")},
	{"POST /v1/images/{key}/names", withImage(withBody((*Server).nameImage)),
		deploy, checkedByHandler, action("apply --images-from", "name", "project")},
}

// RunningImages are the images of some services of a project.
type RunningImages struct {
	// Images has a key, or NAME@DIGEST for an image of a registry, by the service's name in the file.
	Images map[string]string `json:"images"`
	Commit string            `json:"commit,omitempty"` // that they were built from, if that is known
}

func (s *Server) runningImages(w http.ResponseWriter, r *http.Request) {
	v, project := s.view(), r.PathValue("name")
	out, history, services := RunningImages{Images: map[string]string{}}, v.History(project), []fsm.Service{}
	for _, name := range r.URL.Query()["service"] {
		i := slices.IndexFunc(v.Services, func(sv fsm.Service) bool {
			return sv.Spec.Project == project && sv.Spec.NameInFile() == name && !sv.Removing
		})
		if i < 0 {
			writeError(w, fmt.Errorf("%w: %.80q in project %s: apply the file there first",
				fsm.ErrNoSuchService, name, project))
			return
		}
		sv, newest, problem := v.Services[i], v.Services[i].Newest(), ""
		switch image, _ := v.Image(newest.ImageKey()); {
		case newest.Outcome == fsm.Failed:
			problem = "its update has failed: apply a working version there, or roll it back"
		case newest.Outcome != fsm.Good || slices.Contains(history.Latest().Request.Remaining, sv.Name):
			problem = "its update is unfinished: see 'orchctl history -p " + project + "', and try again after it"
		case !slices.ContainsFunc(image.Copies, func(c fsm.ImageCopy) bool { return c.Has }):
			problem = "no node has its image: apply the file there again"
		}
		if problem != "" {
			writeError(w, fmt.Errorf("%w: service %s: %s", fsm.ErrProjectConflict, sv.Name, problem))
			return
		}
		out.Images[name], services = newest.Fingerprint, append(services, sv)
		if repository, _, _ := strings.Cut(newest.Spec.Image, "@"); newest.Digest != "" {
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
			changed = changed || entry.Changed && (entry.Rollout == 1 || known && before != present)
		}
		if matches && changed && d.Request.ImagesFrom != "" {
			return fsm.PlainText(d.Request.ImagesCommit)
		} else if matches && changed {
			return fsm.PlainText(d.Request.Commit)
		}
	}
	return ""
}

// withImage refuses a key unless it is that of a built image in the caller's view, which for a scoped user
// has only the images of their projects.
func withImage(next routeHandler) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		key := r.PathValue("key")
		if _, ok := s.view().Image(key); !ok || strings.HasPrefix(key, "sha256:") {
			writeError(w, fmt.Errorf("%w: %.80q is not the key of a built image", ErrBadRequest, key))
			return
		}
		next(s, w, r)
	}
}

// promotedImage resolves any name to one image.
type promotedImage struct {
	ImageResolver
	key string
}

// Image counts the image as newly built, because naming it ends the hold of a rollback.
func (p promotedImage) Image(context.Context, fsm.Spec, string) (ResolvedImage, error) {
	return ResolvedImage{Image: fsm.Image{Fingerprint: p.key}, BuiltAt: math.MaxInt64}, nil
}

func (s *Server) planWithImage(w http.ResponseWriter, r *http.Request) {
	server := *s
	server.backend.ImageResolver = promotedImage{key: r.PathValue("key")}
	server.plan(w, r)
}

func (s *Server) nameImage(w http.ResponseWriter, r *http.Request, n fsm.ProjectImageName) {
	key := r.PathValue("key")
	s.proposeAndReply(w, r, fsm.KeepImage{Key: key, Name: n.Name, Project: n.Project, By: s.callerName(r)})
}

// RunningImages returns the images of a project's services. It fails unless their updates have succeeded.
func (c *Client) RunningImages(ctx context.Context, project string, services []string) (r RunningImages, err error) {
	err = c.call(ctx, http.MethodGet, projectPath(project)+"/images?"+url.Values{"service": services}.Encode(), nil, &r)
	return r, err
}

// PlanWithImage returns what Plan would return once NameImage has given the spec's image name to the key.
func (c *Client) PlanWithImage(ctx context.Context, key string, s fsm.Spec, o ApplyOptions) (p Plan, err error) {
	_, err = c.sendSpec(ctx, "/v1/images/"+url.PathEscape(key)+"/plan", s, o, &p)
	return p, err
}

// NameImage gives a name to an image that the cluster has, as a push of it would.
func (c *Client) NameImage(ctx context.Context, key string, name fsm.ProjectImageName) error {
	return c.call(ctx, http.MethodPost, "/v1/images/"+url.PathEscape(key)+"/names", name, nil)
}
