package server

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

var imageRoutes = []route{
	{"GET /v1/images", (*Server).listImages, anyRole, filtered, read("images")},
	{"POST /v1/images/prune", (*Server).pruneImages, deploy, denied, action("images prune").unless(dryInQuery)},
	{"GET /v1/registries", (*Server).listRegistries, anyRole, denied, read("registry list")},
	{"POST /v1/registries", (*Server).putRegistry, deploy, denied, action("registry login", "host")},
	{"DELETE /v1/registries/{host}", (*Server).removeRegistry, deploy, denied, action("registry logout")},
}

// imageInfos lists the cluster's images, sorted by name.
func imageInfos(v *fsm.State) []api.ImageInfo {
	out, wanted := []api.ImageInfo{}, v.WantedImages()
	needed := v.NeededImages()
	for _, i := range v.Images {
		info := api.ImageInfo{Name: i.Name, Key: i.Key, Pushed: i.IsPushed(), Wanted: slices.Contains(wanted, i.Key), Services: []string{},
			Nodes: []api.ImageCopy{}, ProjectNames: i.ProjectNames}
		if slices.ContainsFunc(i.Copies, func(c fsm.ImageCopy) bool { return c.Removed }) {
			info.Wanted = slices.Contains(needed, i.Key)
		}

		projects := map[string]bool{}
		for _, n := range i.ProjectNames {
			projects[n.Project] = true
		}

		for _, sv := range v.Services {
			for _, r := range sv.Revisions {
				if r.ImageKey() == i.Key {
					info.Services = append(info.Services, fmt.Sprintf("%s %d", sv.Name, r.Number))
					projects[sv.Spec.Project] = true
				}
			}
		}

		delete(projects, "")
		info.Projects = slices.Sorted(maps.Keys(projects))

		for _, n := range v.Nodes {
			if n.Status != fsm.NodeLeft {
				c := i.On(n.ID)
				info.Nodes = append(info.Nodes,
					api.ImageCopy{Node: n.ID, Has: c.Has, Failed: c.Failed, Reason: c.Reason})
			}
		}

		out = append(out, info)
	}

	slices.SortStableFunc(out, func(a, b api.ImageInfo) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// imageSizesTimeout limits how long a listing waits for the container engine.
const imageSizesTimeout = 2 * time.Second

// listImages lists the images in the state. With sizes=1 it also queries the container engine.
func (s *Server) listImages(w http.ResponseWriter, r *http.Request) {
	list, filter := imageInfos(s.view()), filterOf(r, s.view())
	for i := range list {
		list[i].Services = slices.DeleteFunc(list[i].Services, func(revision string) bool {
			service, _, _ := strings.Cut(revision, " ")
			return filter.hidden[service]
		})
	}

	ctx, cancel := context.WithTimeout(r.Context(), imageSizesTimeout)
	defer cancel()

	for i := range list {
		if r.URL.Query().Get("sizes") != "1" || ctx.Err() != nil {
			break
		}
		if details, err := s.backend.ImageSource.InspectImage(ctx, list[i].Key); err == nil {
			list[i].Size = details.Size
		}
	}

	writeJSON(w, http.StatusOK, list)
}

// pruneImages removes the pushed images that no revision uses. With dry=1 it only lists them.
// With project, it keeps those that anybody else has pushed.
func (s *Server) pruneImages(w http.ResponseWriter, r *http.Request) {
	v, project := s.view(), r.URL.Query().Get("project")
	unused := slices.DeleteFunc(imageInfos(v), func(i api.ImageInfo) bool {
		kept, _ := v.Image(i.Key)
		pushedByOthers := len(kept.Pushed) > 0 || !slices.Equal(i.Projects, []string{project})
		return len(i.Services) > 0 || (project != "" && pushedByOthers)
	})
	if r.URL.Query().Get("dry") == "1" {
		writeJSON(w, http.StatusOK, unused)
		return
	}
	for _, i := range unused {
		if err := s.commitCommand(r.Context(), idempotent, fsm.DropImage{Key: i.Key, By: s.callerName(r)}); err != nil {
			writeError(w, err)
			return
		}
	}
	writeJSON(w, http.StatusOK, unused)
}

// registryInfos lists the registries in a state, without their passwords.
func registryInfos(v *fsm.State) []api.RegistryInfo {
	out := []api.RegistryInfo{}
	for _, r := range v.Registries {
		out = append(out, api.RegistryInfo{Host: r.Host, User: r.User, Since: time.UnixMilli(r.Since).UTC(), By: r.By})
	}
	return out
}

func (s *Server) removeRegistry(w http.ResponseWriter, r *http.Request) {
	host := r.PathValue("host")
	if _, ok := s.view().Registry(host); !ok {
		writeError(w, fmt.Errorf("%w: not logged in to registry %q: run 'orchctl registry list' to list the registries", api.ErrBadRequest, host))
		return
	}
	s.proposeAndReply(w, r, fsm.RemoveRegistry{Host: host, By: s.callerName(r)})
}

func (s *Server) putRegistry(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Host     string `json:"host"`
		User     string `json:"user"`
		Password string `json:"password"`
	}

	err := readJSON(w, r, &body)
	if err == nil && (body.User == "" || body.Password == "") {
		err = fmt.Errorf("%w: a registry login requires a user and a password", api.ErrBadRequest)
	}

	var c fsm.PutRegistry
	if err == nil {
		c, err = s.backend.ImageResolver.Login(r.Context(), body.Host, body.User, body.Password)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	c.By = s.callerName(r)
	s.proposeAndReply(w, r, c)
}

func (s *Server) listRegistries(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, registryInfos(s.view()))
}
