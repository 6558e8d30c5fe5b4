package server

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

var projectRoutes = []route{
	{"GET /v1/projects", (*Server).listProjects, anyRole, filtered, read("project ls")},
	{"POST /v1/projects", atProjectLevel(withBody((*Server).createProject)),
		deploy, denied, action("project create", append([]string{"name"}, projectKeys...)...)},
	{"POST /v1/projects/{name}", atProjectLevel(withBody((*Server).setProject)),
		deploy, denied, action("project set", projectKeys...)},
	{"POST /v1/projects/{name}/names", atProjectLevel(withBody((*Server).defineNames)),
		deploy, projectInPath, action("define names")},
	{"POST /v1/projects/{name}/lock", atProjectLevel((*Server).lockProject),
		deploy, lockInPath, action("lock").unlessRepeated()},
	{"DELETE /v1/projects/{name}/lock", atProjectLevel((*Server).lockProject), deploy, lockInPath, action("unlock")},
	{"DELETE /v1/projects/{name}", atProjectLevel((*Server).removeProject), deploy, denied, action("project rm")},
	{"GET /v1/owners", (*Server).owners, deploy, filtered, read("apply")},
}

// projectsOf lists the projects of a state by name.
func projectsOf(v *fsm.State) []api.ProjectInfo {
	names := map[string]bool{}
	for _, p := range v.Projects {
		names[p.Name] = true
	}
	for _, sv := range v.Services {
		names[sv.Spec.Project] = true
	}
	delete(names, "")
	out := []api.ProjectInfo{}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		out = append(out, projectInfo(v, name))
	}
	return out
}

func projectInfo(v *fsm.State, name string) api.ProjectInfo {
	p, _ := v.Project(name)
	info := api.ProjectInfo{Name: name, Isolated: p.Isolated, PreviewOf: p.Preview.Parent, ProjectSettings: withoutHashes(p.Settings), OutsideNames: p.OutsideNames,
		Rehearsal: p.Preview.Rehearsal, OpenedBackup: p.Preview.OpenedBackup, OriginalNames: p.OriginalNames,
		Services: []api.ProjectService{}, Volumes: []api.ProjectVolume{}}
	info.PlainNames = p.PlainNames && v.SeparatedNames(name).IsZero()
	for _, sv := range v.ProjectServices(name) {
		rows := v.Rows(sv.Name)
		s := api.ProjectService{Name: sv.Name, NameInFile: sv.Spec.NameInFile(), Aliases: sv.Spec.Aliases, SharedWith: sv.Spec.SharedWith,
			DependsOn: slices.Sorted(maps.Keys(sv.Spec.DependsOn)), Removing: sv.Removing,
			StopsFirst: v.ServiceStopsFirst(sv), OnlyForRun: sv.IsOnlyForRun()}
		s.Unmoved = len(slices.DeleteFunc(slices.Clone(rows), func(row fsm.Container) bool { return !row.OnDefaultNetwork }))
		info.Services = append(info.Services, s)
	}

	info.Absent = absentServices(v, name)
	inFile := map[string]string{}
	for plain, separated := range v.SeparatedNames(name).Volumes {
		inFile[separated] = plain
	}

	for _, volume := range v.ProjectVolumes(name) {
		info.Volumes = append(info.Volumes, api.ProjectVolume{Name: volume, NameInFile: cmp.Or(inFile[volume], volume), Deletable: slices.Contains(p.DeletableVolumes, volume)})
	}

	return info
}

// projectKeys are the settings that the audit log records. They leave out the password hashes.
var projectKeys = []string{"hosts", "ports", "call_all", "previews.domain", "previews.data", "previews.shared_database",
	"previews.allow", "previews.max", "previews.sleep_after", "max_share", "low_priority"}

func atProjectLevel(next routeHandler) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		if err := s.catchUp(r.Context()); err != nil {
			writeError(w, err)
			return
		}

		if v := s.view(); v.AtLevel() < fsm.ProjectLevel {
			writeError(w, levelError(v, "the records of projects", fsm.ProjectLevel))
			return
		}
		next(s, w, r)
	}
}

func (s *Server) listProjects(w http.ResponseWriter, r *http.Request) {
	list := projectsOf(s.view())
	if s.scope != nil { // the view has an empty record for the parent of a user's previews
		a := s.scope.access()
		list = slices.DeleteFunc(list, func(p api.ProjectInfo) bool { return a.CheckProject(p.Name) != nil })
	}
	whole := s.wholeView()
	used := whole.Usages().Projects
	for i := range list {
		list[i].Scoped = s.scope != nil
		list[i].Usage = used[list[i].Name]
		list[i].Share = whole.Share(list[i].Name)
	}
	writeJSON(w, http.StatusOK, list)
}

func validateProject(name string, settings fsm.ProjectSettings) error {
	if err := fsm.ValidateProject(name, settings); err != nil {
		return fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}
	return nil
}

func (s *Server) createProject(w http.ResponseWriter, r *http.Request, p api.NewProject) {
	c := fsm.PutProject{Name: p.Name, Isolated: true, Settings: p.ProjectSettings, By: s.callerName(r)}
	reply(w, struct{}{}, s.commitProject(r, c))
}

func (s *Server) setProject(w http.ResponseWriter, r *http.Request, change api.ProjectChange) {
	err := s.changeProject(r, func(c *fsm.PutProject) {
		to := &c.Settings
		to.Hosts, to.Ports = *cmp.Or(change.Hosts, &to.Hosts), *cmp.Or(change.Ports, &to.Ports)
		to.CallAll = *cmp.Or(change.CallAll, &to.CallAll)
		to.SharedNetworks = *cmp.Or(change.SharedNetworks, &to.SharedNetworks)
		to.MaxShare = *cmp.Or(change.MaxShare, &to.MaxShare)
		to.LowPriority = *cmp.Or(change.LowPriority, &to.LowPriority)
		applyPreviewChange(change.Previews, &to.Previews)
	})
	reply(w, struct{}{}, err)
}

// changeProject commits an edit of the project in the request's path.
func (s *Server) changeProject(r *http.Request, edit func(*fsm.PutProject)) error {
	return s.retryIfStale(r.Context(), func() error {
		p, ok := s.view().Project(r.PathValue("name"))
		if !ok {
			return fmt.Errorf("%w: %q", fsm.ErrNoSuchProject, r.PathValue("name"))
		}
		c := fsm.PutProject{Name: p.Name, Isolated: p.Isolated, Settings: p.Settings, Base: p.Index, By: s.callerName(r)}
		edit(&c)
		return s.commitProject(r, c)
	})
}

func (s *Server) defineNames(w http.ResponseWriter, r *http.Request, body api.ProjectNames) {
	if n := max(len(body.Names), len(body.Deletable), len(body.Volumes), len(body.Originals)); n > fsm.MaxProjectNames {
		writeError(w, fmt.Errorf("%w: names, deletable, volumes and original_names: "+
			"expected at most %d names in each, got %d", fsm.ErrOutOfRange, fsm.MaxProjectNames, n))
		return
	}

	name := r.PathValue("name")
	err := validateProject(name, fsm.ProjectSettings{})
	if i := slices.IndexFunc(body.Names, func(name string) bool { return !appspec.ValidAlias(name) }); err == nil && i >= 0 {
		err = api.BadRequestf("names[%d]: expected a host name in lower case, got %.80q", i, body.Names[i])
	}

	for _, volume := range slices.AppendSeq(slices.Clone(body.Volumes), maps.Keys(body.Deletable)) {
		if _, replica, ok := appspec.ParseVolumeKey(volume); err == nil && (!ok || replica != 0) {
			err = api.BadRequestf("deletable and volumes: expected the name of a volume, got %.80q", volume)
		}
	}

	c := fsm.DefineNames{Project: name, Names: body.Names, Complete: body.Complete, Deletable: body.Deletable,
		Volumes: body.Volumes, Originals: body.Originals, IsolateNew: body.IsolateNew, By: s.callerName(r)}
	if err == nil && !hasNames(s.view(), c) {
		err = s.commitCommand(r.Context(), idempotent, c)
	}

	reply(w, projectInfo(s.view(), name), err)
}

// hasNames reports whether a command would change nothing. Applying an unchanged file then writes
// nothing to the log.
func hasNames(v *fsm.State, c fsm.DefineNames) bool {
	next, err := plan.Try(v, c)
	before, exists := v.Project(c.Project)
	if err != nil || !exists {
		return false
	}
	after, _ := next.Project(c.Project)
	sameNames := slices.Equal(before.Names, after.Names) && slices.Equal(before.OutsideNames, after.OutsideNames)
	sameVolumes := slices.Equal(before.DeletableVolumes, after.DeletableVolumes) &&
		maps.Equal(v.SeparatedNames(c.Project).Volumes, next.SeparatedNames(c.Project).Volumes)
	return sameNames && sameVolumes && slices.Equal(before.OriginalNames, after.OriginalNames)
}

func (s *Server) removeProject(w http.ResponseWriter, r *http.Request) {
	c := fsm.RemoveProject{Name: r.PathValue("name"), By: s.callerName(r)}
	if users := s.view().Trust.UsersOf(c.Name); len(users) > 0 && !s.identify(r).Role.Includes(fsm.RoleAdmin) {
		writeError(w, fmt.Errorf("%w: removing project %s changes the grants of %s, which requires the role admin",
			api.ErrForbidden, c.Name, strings.Join(users, ", ")))
		return
	}
	reply(w, struct{}{}, s.commitRemoval(r.Context(), c, fsm.ErrNoSuchProject))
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
			return fmt.Errorf("%w: changing the settings for the previews of project %s requires the role admin", api.ErrForbidden, c.Name)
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

func applyPreviewChange(c api.PreviewChange, s *fsm.PreviewSettings) {
	s.Domain = *cmp.Or(c.Domain, &s.Domain)
	s.Data = *cmp.Or(c.Data, &s.Data)
	s.SharedDatabase = *cmp.Or(c.SharedDatabase, &s.SharedDatabase)
	s.Allow = *cmp.Or(c.Allow, &s.Allow)
	s.BasicAuth = *cmp.Or(c.BasicAuth, &s.BasicAuth)
	s.Max = *cmp.Or(c.Max, &s.Max)
	s.SleepAfter = *cmp.Or(c.SleepAfter, &s.SleepAfter)
}

// lockProject takes, renews or releases the lock that apply holds on a project.
func (s *Server) lockProject(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	query := r.URL.Query()
	by := s.callerName(r)
	var c fsm.Command = fsm.LockProject{Project: name, ID: query.Get("id"), Renew: query.Get("renew") == "1", By: by}
	if r.Method == http.MethodDelete {
		c = fsm.UnlockProject{Project: name, ID: query.Get("id"), By: by}
	}
	project, _, _ := strings.Cut(name, "/")
	if err := validateProject(project, fsm.ProjectSettings{}); err != nil {
		writeError(w, err)
		return
	}
	err := s.commitCommand(r.Context(), idempotent, c)
	if lock, _ := c.(fsm.LockProject); lock.Renew || errors.Is(err, fsm.ErrLocked) {
		auditOf(r).skipRepeat()
	}
	reply(w, struct{}{}, err)
}

func (s *Server) owners(w http.ResponseWriter, r *http.Request) {
	// Another project may have been applied a moment ago, through any node.
	if err := s.catchUp(r.Context()); err != nil {
		writeError(w, err)
		return
	}

	owners := api.OwnersOf(s.view())
	if s.backend.Isolation != nil {
		owners.IsolationGap = s.backend.Isolation.IsolationGap()
	}
	writeJSON(w, http.StatusOK, owners)
}
