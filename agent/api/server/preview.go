package server

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

var previewRoutes = []route{
	{"GET /v1/previews", (*Server).listPreviews, anyRole, filtered, read("preview ls")},
	{"POST /v1/projects/{name}/previews/{preview}", atProjectLevel((*Server).putPreview),
		deploy, parentInPath, action("preview up", "ttl", "with_data").unless(dryInBody)},
	{"DELETE /v1/projects/{name}/previews/{preview}", atProjectLevel((*Server).removePreview),
		deploy, parentInPath, action("preview rm")},
}

const maxPreviewTTL = 365 * 24 * time.Hour

func (s *Server) listPreviews(w http.ResponseWriter, r *http.Request) {
	v := s.view()
	now := s.backend.Status.Report().Now
	services := api.Services(v, now)
	list := []api.PreviewInfo{}
	for _, p := range v.Projects {
		if p.IsPreview() && (!p.Preview.Rehearsal || r.URL.Query().Get("rehearsals") == "1") {
			list = append(list, previewInfo(s.wholeView(), p, services, now))
		}
	}
	slices.SortFunc(list, func(a, b api.PreviewInfo) int {
		return cmp.Or(cmp.Compare(a.Parent, b.Parent), cmp.Compare(a.Name, b.Name))
	})
	writeJSON(w, http.StatusOK, list)
}

// statesByUrgency begins with the state of a service that says least about its preview.
var statesByUrgency = []api.State{api.StateRemoving, api.StateCompleted, api.StateStopped, api.StateHealthy, api.StateUpdating, api.StateUnhealthy, api.StateCrashing, api.StateFailed}

func previewInfo(v *fsm.State, p fsm.Project, services []api.ServiceStatus, now int64) api.PreviewInfo {
	domain := v.PreviewSettingsOf(p).Domain
	info := api.PreviewInfo{Name: p.Preview.Name, Parent: p.Preview.Parent, Project: p.Name, State: api.StateStopped, Cause: "it has no services",
		Domain: domain, URL: publicURL(v, p.Preview.Host("", domain), now), URLs: map[string]string{},
		WithData: p.Preview.Data.Requested, LastUsed: api.TimeOf(p.Preview.Sleep.LastUsed), Expires: api.TimeOf(p.Preview.Expires)}
	if p.Preview.Rehearsal {
		info.URL = ""
	}

	worst, sleeps := 0, false // it does not if a user has stopped all its services
	for _, status := range services {
		if status.Project != p.Name {
			continue
		}

		if sv, _ := v.Service(status.Name); len(sv.Spec.Hosts) > 0 && !sv.Removing {
			info.URLs[sv.Spec.NameInFile()] = publicURL(v, sv.Spec.Hosts[0], now)
		}

		sleeps = sleeps || status.State == api.StateSleeping
		if urgency := slices.Index(statesByUrgency, status.State); urgency > worst {
			worst = urgency
			info.State = status.State
			info.Cause = status.Cause
		}
	}

	if c, _ := v.Certificate(p.Preview.Host("", domain)); info.Cause == "" && c.Reason != "" {
		info.Cause = "its certificate could not be ordered: " + c.Reason
	}

	if p.Preview.Removing {
		info.State, info.Cause = api.StateRemoving, v.PreviewRemovalWait(p.Name)
	} else if sleeps {
		info.State, info.Cause = api.StateSleeping, ""
	} else if p.Preview.Sleep.NoRoom != "" {
		info.State, info.Cause = api.StateUnplaced, p.Preview.Sleep.NoRoom
	} else if node := lostNodeOf(v, p); node != "" {
		info.State, info.Cause = api.StateUnplaced, "node "+node+" is down, and has the data of the copy"
	}

	return info
}

func publicURL(v *fsm.State, host string, now int64) string {
	if v.ACME.Directory != "" || slices.ContainsFunc(v.Certificates, func(c fsm.Certificate) bool { return c.Covers(host) && c.Pair.Until > now }) {
		return "https://" + host
	}
	return "http://" + host
}

func (s *Server) putPreview(w http.ResponseWriter, r *http.Request) {
	var body api.PreviewRequest
	if err := readJSON(w, r, &body); err != nil {
		writeError(w, err)
		return
	}
	s.replyToPutPreview(w, r, body, fsm.PutPreview{})
}

// replyToPutPreview completes the command from the request.
func (s *Server) replyToPutPreview(w http.ResponseWriter, r *http.Request, body api.PreviewRequest, c fsm.PutPreview) {
	var err error
	ttl, now := cmp.Or(time.Duration(body.TTL), fsm.DefaultPreviewTTL), s.backend.Status.Report().Now
	if ttl < time.Second || ttl > maxPreviewTTL {
		err = api.BadRequestf("--ttl: expected 1s to %s, got %s", appspec.FormatDuration(maxPreviewTTL), appspec.FormatDuration(ttl))
	}

	c.Parent, c.Name = r.PathValue("name"), r.PathValue("preview")
	c.Expires, c.By = now+ttl.Milliseconds(), s.callerName(r)

	v, name := s.wholeView(), fsm.PreviewProject(c.Parent, c.Name)
	existed := v.IsPreview(name)
	if err == nil {
		v, err = plan.Try(v, c)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	p, _ := v.Project(name)
	if body.WithData && !v.PreviewSettingsOf(p).Data {
		err = fmt.Errorf("%w: project %s allows no copies of its data: an admin can run 'orchctl project set %[2]s --preview-data' with --preview-auth", api.ErrForbidden, c.Parent)
	} else if !body.DryRun {
		err = s.commitCommand(r.Context(), idempotent, c)
	}

	info := previewInfo(v, p, api.Services(v, now), now)
	info.New, info.LastUsed = !existed, api.TimeOf(now)
	info.TasksWithoutEntrypoint = tasksWithoutEntrypoint(v, c.Parent)
	reply(w, info, err)
}

func tasksWithoutEntrypoint(v *fsm.State, project string) (names []string) {
	for _, sv := range v.ProjectServices(project) {
		if sv.Spec.HasTasks() && len(sv.Spec.TaskEntrypoint) == 0 {
			names = append(names, sv.Spec.NameInFile())
		}
	}
	return names
}

func (s *Server) removePreview(w http.ResponseWriter, r *http.Request) {
	c := fsm.RemovePreview{Parent: r.PathValue("name"), Name: r.PathValue("preview"), By: s.callerName(r)}
	reply(w, struct{}{}, s.commitRemoval(r.Context(), c, fsm.ErrNoSuchProject))
}
