package server

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

var projectIsolationRoutes = []route{
	{"GET /v1/projects/{name}/isolate", atProjectLevel((*Server).planIsolation),
		deploy, denied, read("project isolate")},
	{"POST /v1/projects/{name}/isolate", atProjectLevel((*Server).isolateProject),
		deploy, denied, action("project isolate")},
	{"GET /v1/projects/{name}/adopt", atProjectLevel((*Server).adoptProject), deploy, denied, read("apply --adopt")},
	{"POST /v1/projects/{name}/adopt", atProjectLevel((*Server).adoptProject), deploy, denied, action("apply --adopt")},
}

// IsolationReporter knows how well this node keeps projects apart.
type IsolationReporter interface {
	// IsolationGap says what stays open between isolated projects, or returns "".
	IsolationGap() string
}

// adoptProject gives an isolated project the name in the path. With GET, it only checks that it could.
func (s *Server) adoptProject(w http.ResponseWriter, r *http.Request) {
	c := fsm.AdoptProject{Name: r.PathValue("name"), From: r.URL.Query().Get("from"), By: s.callerName(r)}
	if r.Method == http.MethodPost {
		reply(w, struct{}{}, s.commitCommand(r.Context(), idempotent, c))
		return
	}

	_, err := plan.Try(s.view(), c)
	reply(w, struct{}{}, cmp.Or(s.backend.Upgrader.CheckSupported(r.Context(), c), err))
}

func (s *Server) planIsolation(w http.ResponseWriter, r *http.Request) {
	v := s.view()
	p, ok := v.Project(r.PathValue("name"))
	if !ok {
		writeError(w, fmt.Errorf("%w: %q", fsm.ErrNoSuchProject, r.PathValue("name")))
		return
	}
	after, err := plan.Try(v, fsm.PutProject{Name: p.Name, Isolated: true, Settings: p.Settings, Base: p.Index})
	reply(w, isolationPlan(v, after, p, s.listCalls(r, fromAllNodes)), err)
}

func isolationPlan(before, after *fsm.State, p fsm.Project, calls api.Calls) api.IsolationPlan {
	out := api.IsolationPlan{Project: projectInfo(after, p.Name), Unchanged: p.Isolated, Cut: judgeCalls(after, calls), Public: map[string][]string{},
		Shared: sharedWithOthers(before, p.Name)}
	for _, sv := range after.ProjectServices(p.Name) {
		fromOutside := func(c api.Call) bool {
			return c.Callee == sv.Name && c.CallerProject != p.Name && allowsCall(before, c, &sv.Spec)
		}
		if len(sv.Spec.Aliases) > 0 && slices.ContainsFunc(out.Cut.Calls, fromOutside) {
			out.Warnings = append(out.Warnings, fmt.Sprintf("other projects must call %s by that name: its aliases (%s) will resolve only within the project",
				sv.Name, strings.Join(sv.Spec.Aliases, ", ")))
		}
	}

	out.Cut.Calls = newlyRefused(before, out.Cut.Calls)

	for _, name := range p.OutsideNames {
		out.Warnings = append(out.Warnings, fmt.Sprintf("the name %s will no longer lead to another project, because this project's file defines it", name))
	}

	for _, sv := range after.ProjectServices(p.Name) {
		for _, host := range sv.Spec.Names() {
			if sv.Spec.Public() {
				out.Public[sv.Name] = append(out.Public[sv.Name], cmp.Or(host, "any host")+" "+strings.Join(sv.Spec.Routes, " "))
			}
		}

		for _, port := range after.PublishedPorts(sv) {
			if port.Address == "" { // containers cannot reach a port on loopback
				out.Public[sv.Name] = append(out.Public[sv.Name], fmt.Sprintf("port %d", port.Public))
			}
		}
	}

	return out
}

// sharedWithOthers describes what a project shares with others, in either direction.
func sharedWithOthers(v *fsm.State, project string) (shared []string) {
	volumes := v.ProjectVolumes(project)
	for _, sv := range v.ProjectServices(project) {
		for _, volume := range sv.Spec.Volumes {
			volumes = append(volumes, volume.Name)
		}
		names := appspec.Spec{Project: project, Hosts: sv.Spec.Hosts, Routes: sv.Spec.Routes,
			Private:      !sv.Spec.Public(),
			Certificates: sv.Spec.Certificates}
		for _, use := range v.SharedUses(names) {
			shared = append(shared, use.String())
		}
	}

	for _, volume := range volumes {
		for _, other := range v.VolumeProjects(volume) {
			if other != project {
				shared = append(shared, fmt.Sprintf("volume %s is shared with %s", volume, cmp.Or(other, "a service without a project")))
			}
		}
	}

	slices.Sort(shared)
	return slices.Compact(shared)
}

// isolateProject needs share=1 if the project would go on sharing something.
func (s *Server) isolateProject(w http.ResponseWriter, r *http.Request) {
	v, name := s.view(), r.PathValue("name")
	if shared := sharedWithOthers(v, name); len(shared) > 0 && !v.IsIsolated(name) && r.URL.Query().Get("share") != "1" {
		writeError(w, fmt.Errorf("%w: project %s would not be independent, because %s: change that in the files and apply them, or keep it with 'orchctl project isolate %[2]s --share'",
			fsm.ErrProjectConflict, name, strings.Join(shared, ", and ")))
		return
	}
	reply(w, struct{}{}, s.changeProject(r, func(c *fsm.PutProject) { c.Isolated = true }))
}
