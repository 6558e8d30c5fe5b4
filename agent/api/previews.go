package api

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"orch/agent/api/plan"
	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

const maxPreviewTTL = 365 * 24 * time.Hour

// wholeView returns the state with the projects that the caller's scope hides.
func (s *Server) wholeView() *fsm.State {
	if s.scope != nil {
		return s.scope.StateReader.View()
	}
	return s.view()
}

// ownProjects returns the projects that the caller may see in wholeView. The caller's own view also has the
// parents of their previews.
func (s *Server) ownProjects() []fsm.Project {
	if s.scope != nil {
		return s.scope.access().Projects()
	}
	return s.view().Projects
}

func (s *Server) listPreviews(w http.ResponseWriter, r *http.Request) {
	v := s.view()
	now := s.backend.Status.Report().Now
	services := Services(v, now)
	list := []PreviewInfo{}
	for _, p := range v.Projects {
		if p.IsPreview() && (!p.Preview.Rehearsal || r.URL.Query().Get("rehearsals") == "1") {
			list = append(list, previewInfo(s.wholeView(), p, services, now))
		}
	}
	slices.SortFunc(list, func(a, b PreviewInfo) int {
		return cmp.Or(cmp.Compare(a.Parent, b.Parent), cmp.Compare(a.Name, b.Name))
	})
	writeJSON(w, http.StatusOK, list)
}

// statesByUrgency begins with the state of a service that says least about its preview.
var statesByUrgency = []State{StateRemoving, StateCompleted, StateStopped, StateHealthy, StateUpdating, StateUnhealthy, StateCrashing, StateFailed}

func previewInfo(v *fsm.State, p fsm.Project, services []ServiceStatus, now int64) PreviewInfo {
	domain := v.PreviewSettingsOf(p).Domain
	info := PreviewInfo{Name: p.Preview.Name, Parent: p.Preview.Parent, Project: p.Name, State: StateStopped, Cause: "it has no services",
		Domain: domain, URL: publicURL(v, p.Preview.Host("", domain), now), URLs: map[string]string{},
		WithData: p.Preview.Data.Requested, LastUsed: TimeOf(p.Preview.Sleep.LastUsed), Expires: TimeOf(p.Preview.Expires)}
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

		sleeps = sleeps || status.State == StateSleeping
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
		info.State, info.Cause = StateRemoving, v.PreviewRemovalWait(p.Name)
	} else if sleeps {
		info.State, info.Cause = StateSleeping, ""
	} else if p.Preview.Sleep.NoRoom != "" {
		info.State, info.Cause = StateUnplaced, p.Preview.Sleep.NoRoom
	} else if node := lostNodeOf(v, p); node != "" {
		info.State, info.Cause = StateUnplaced, "node "+node+" is down, and has the data of the copy"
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
	var body PreviewRequest
	if err := readJSON(w, r, &body); err != nil {
		writeError(w, err)
		return
	}
	s.replyToPutPreview(w, r, body, fsm.PutPreview{})
}

// replyToPutPreview completes the command from the request.
func (s *Server) replyToPutPreview(w http.ResponseWriter, r *http.Request, body PreviewRequest, c fsm.PutPreview) {
	var err error
	ttl, now := cmp.Or(time.Duration(body.TTL), fsm.DefaultPreviewTTL), s.backend.Status.Report().Now
	if ttl < time.Second || ttl > maxPreviewTTL {
		err = BadRequestf("--ttl: expected 1s to %s, got %s", appspec.FormatDuration(maxPreviewTTL), appspec.FormatDuration(ttl))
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
		err = fmt.Errorf("%w: project %s allows no copies of its data: an admin can run 'orchctl project set %[2]s --preview-data' with --preview-auth", ErrForbidden, c.Parent)
	} else if !body.DryRun {
		err = s.commitCommand(r.Context(), idempotent, c)
	}

	info := previewInfo(v, p, Services(v, now), now)
	info.New, info.LastUsed = !existed, TimeOf(now)
	reply(w, info, err)
}

func (s *Server) removePreview(w http.ResponseWriter, r *http.Request) {
	c := fsm.RemovePreview{Parent: r.PathValue("name"), Name: r.PathValue("preview"), By: s.callerName(r)}
	reply(w, struct{}{}, s.commitRemoval(r.Context(), c, fsm.ErrNoSuchProject))
}

func applyPreviewChange(c PreviewChange, s *fsm.PreviewSettings) {
	s.Domain = *cmp.Or(c.Domain, &s.Domain)
	s.Data = *cmp.Or(c.Data, &s.Data)
	s.SharedDatabase = *cmp.Or(c.SharedDatabase, &s.SharedDatabase)
	s.Allow = *cmp.Or(c.Allow, &s.Allow)
	s.BasicAuth = *cmp.Or(c.BasicAuth, &s.BasicAuth)
	s.Max = *cmp.Or(c.Max, &s.Max)
	s.SleepAfter = *cmp.Or(c.SleepAfter, &s.SleepAfter)
}

// commitProject validates the settings, seals the hashes, and commits the command.
func (s *Server) commitProject(r *http.Request, c fsm.PutProject) error {
	if err := validateProject(c.Name, c.Settings); err != nil {
		return err
	}

	old, _ := s.view().Project(c.Name)
	if old.IsPreview() && c.Base == 0 { // the state machine would take it for a repeated command
		return fmt.Errorf("%w: the name %s belongs to %s", fsm.ErrExists, c.Name, old.Preview.Describe())
	}

	if previews := &c.Settings.Previews; !previews.Equal(old.Settings.Previews) {
		if !s.identify(r).Role.Includes(fsm.RoleAdmin) {
			return fmt.Errorf("%w: changing the settings for the previews of project %s requires the role admin", ErrForbidden, c.Name)
		}

		// The rules are those of a spec's keys.
		rules := specfile.Normalize(appspec.Spec{Name: "previews", Image: "previews", Allow: append([]string(nil), previews.Allow...)})
		if len(previews.BasicAuth) > 0 {
			rules.BasicAuth = previews.BasicAuth
		}

		if err := specfile.Validate(rules); err != nil {
			return fmt.Errorf("--preview-auth: %w", err)
		}

		sealed, err := s.backend.Keys.Seal(appspec.Spec{Name: appspec.PreviewsPrefix + c.Name,
			BasicAuth: previews.BasicAuth})
		if err != nil {
			return err
		}
		previews.BasicAuth = sealed.BasicAuth
	}

	return s.commitCommand(r.Context(), idempotent, c)
}

// withoutHashes keeps only the names of the users who may open previews.
func withoutHashes(s fsm.ProjectSettings) fsm.ProjectSettings {
	s.Previews.BasicAuth = maps.Clone(s.Previews.BasicAuth)
	for user := range s.Previews.BasicAuth {
		s.Previews.BasicAuth[user] = ""
	}
	return s
}
