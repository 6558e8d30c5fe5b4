package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// ProjectInfo describes a project. Below fsm.ProjectLevel it is derived from the services.
type ProjectInfo struct {
	Name     string `json:"name"`
	Isolated bool   `json:"isolated"`
	fsm.ProjectSettings
	Services []ProjectService `json:"services"`
	Volumes  []ProjectVolume  `json:"volumes"`
	// Absent are the services that it only keeps variables for.
	Absent []AbsentService `json:"absent,omitempty"`
	// PreviewOf is the parent, if the project is a preview.
	PreviewOf string `json:"preview_of,omitempty"`
	// Rehearsal is set if that preview is a rehearsal.
	Rehearsal bool `json:"rehearsal,omitempty"`
	// OpenedBackup is set if that rehearsal is an opened backup.
	OpenedBackup bool `json:"opened_backup,omitempty"`
	// OutsideNames are names of its file that have led to another project since before the upgrade.
	OutsideNames []string `json:"outside_names,omitempty"`
	// OriginalNames are what orchctl has converted into its name, and into those of its services and volumes.
	OriginalNames []fsm.OriginalName `json:"original_names,omitempty"`
	// Scoped is set if the caller is a scoped user, who is shown only their own projects.
	Scoped bool `json:"scoped,omitempty"`
	// Share is the most that scoped users may take; see fsm.State.Share. Only the list of projects has these two.
	Usage fsm.Usage `json:"usage,omitzero"`
	Share fsm.Usage `json:"share,omitzero"`
}

// ProjectService is a service of a project.
type ProjectService struct {
	Name       string   `json:"name"`
	NameInFile string   `json:"name_in_file"`
	Aliases    []string `json:"aliases,omitempty"`
	DependsOn  []string `json:"depends_on,omitempty"` // names in the cluster
	SharedWith []string `json:"shared_with,omitempty"`
	Removing   bool     `json:"removing,omitempty"`
	// Unmoved counts its containers that have yet to join the network of an isolated project.
	Unmoved int `json:"unmoved,omitempty"`
	// StopsFirst is set if it is down while a container is replaced.
	StopsFirst bool `json:"stops_first,omitempty"`
}

// ProjectVolume is a volume that belongs to a project.
type ProjectVolume struct {
	Name       string `json:"name"`
	NameInFile string `json:"name_in_file"`
	// Deletable is set if it is one of fsm.Project.DeletableVolumes.
	Deletable bool `json:"deletable,omitempty"`
}

// projectsOf lists the projects of a state by name.
func projectsOf(v *fsm.State) []ProjectInfo {
	names := map[string]bool{}
	for _, p := range v.Projects {
		names[p.Name] = true
	}
	for _, sv := range v.Services {
		names[sv.Spec.Project] = true
	}
	delete(names, "")
	out := []ProjectInfo{}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		out = append(out, projectInfo(v, name))
	}
	return out
}

func projectInfo(v *fsm.State, name string) ProjectInfo {
	p, _ := v.Project(name)
	info := ProjectInfo{Name: name, Isolated: p.Isolated, PreviewOf: p.Preview.Parent, ProjectSettings: withoutHashes(p.Settings), OutsideNames: p.OutsideNames,
		Rehearsal: p.Preview.Rehearsal, OpenedBackup: p.Preview.OpenedBackup, OriginalNames: p.OriginalNames,
		Services: []ProjectService{}, Volumes: []ProjectVolume{}}
	for _, sv := range v.ProjectServices(name) {
		rows := v.Rows(sv.Name)
		s := ProjectService{Name: sv.Name, NameInFile: sv.Spec.NameInFile(), Aliases: sv.Spec.Aliases, SharedWith: sv.Spec.SharedWith,
			DependsOn: slices.Sorted(maps.Keys(sv.Spec.DependsOn)), Removing: sv.Removing,
			StopsFirst: v.ServiceStopsFirst(sv)}
		s.Unmoved = len(slices.DeleteFunc(slices.Clone(rows), func(row fsm.Container) bool { return !row.OnDefaultNetwork }))
		info.Services = append(info.Services, s)
	}

	info.Absent = absentServices(v, name)
	inFile := map[string]string{}
	for plain, separated := range v.SeparatedNames(name).Volumes {
		inFile[separated] = plain
	}

	for _, volume := range v.ProjectVolumes(name) {
		info.Volumes = append(info.Volumes, ProjectVolume{volume, cmp.Or(inFile[volume], volume), slices.Contains(p.DeletableVolumes, volume)})
	}

	return info
}

// NewProject is the body of a request that creates an isolated project.
type NewProject struct {
	Name string `json:"name"`
	fsm.ProjectSettings
}

// ProjectChange changes the settings of a project. A nil field keeps its value.
type ProjectChange struct {
	Hosts   *[]string `json:"hosts,omitempty"`
	Ports   *[]int    `json:"ports,omitempty"`
	CallAll *bool     `json:"call_all,omitempty"`

	MaxShare    *int  `json:"max_share,omitempty"`
	LowPriority *bool `json:"low_priority,omitempty"`

	Previews PreviewChange `json:"previews,omitzero"`
}

// ProjectNames are the service names and aliases that a project's file defines; see fsm.DefineNames.
type ProjectNames struct {
	Names    []string `json:"names"`
	Complete bool     `json:"complete,omitempty"`
	// Deletable says of volumes, by their names in the cluster, whether they may be deleted with the project.
	Deletable map[string]bool `json:"deletable,omitempty"`
	// Volumes are new volumes, by their names in the file, that an isolated project reserves.
	Volumes []string `json:"volumes,omitempty"`
	// Originals are stored from fsm.SafeDefaultsLevel on.
	Originals []fsm.OriginalName `json:"original_names,omitempty"`
}

var projectRoutes = []route{
	{"GET /v1/projects", (*Server).listProjects, anyRole, filtered, read("project ls")},
	{"POST /v1/projects", atProjectLevel(withBody((*Server).createProject)),
		deploy, denied, action("project create", append([]string{"name"}, projectKeys...)...)},
	{"POST /v1/projects/{name}", atProjectLevel(withBody((*Server).setProject)),
		deploy, denied, action("project set", projectKeys...)},
	{"GET /v1/projects/{name}/isolate", atProjectLevel((*Server).planIsolation),
		deploy, denied, read("project isolate")},
	{"POST /v1/projects/{name}/isolate", atProjectLevel((*Server).isolateProject),
		deploy, denied, action("project isolate")},
	{"POST /v1/projects/{name}/names", atProjectLevel(withBody((*Server).defineNames)),
		deploy, projectInPath, action("define names")},
	{"POST /v1/projects/{name}/lock", atProjectLevel((*Server).lockProject),
		deploy, lockInPath, action("lock").unlessRepeated()},
	{"DELETE /v1/projects/{name}/lock", atProjectLevel((*Server).lockProject), deploy, lockInPath, action("unlock")},
	{"DELETE /v1/projects/{name}", atProjectLevel((*Server).removeProject), deploy, denied, action("project rm")},
	{"GET /v1/previews", (*Server).listPreviews, anyRole, filtered, read("preview ls")},
	{"POST /v1/projects/{name}/previews/{preview}", atProjectLevel((*Server).putPreview),
		deploy, parentInPath, action("preview up", "ttl", "with_data").unless(dryInBody)},
	{"DELETE /v1/projects/{name}/previews/{preview}", atProjectLevel((*Server).removePreview),
		deploy, parentInPath, action("preview rm")},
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
		list = slices.DeleteFunc(list, func(p ProjectInfo) bool { return a.CheckProject(p.Name) != nil })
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
		return fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	return nil
}

func (s *Server) createProject(w http.ResponseWriter, r *http.Request, p NewProject) {
	c := fsm.PutProject{Name: p.Name, Isolated: true, Settings: p.ProjectSettings, By: s.callerName(r)}
	reply(w, struct{}{}, s.commitProject(r, c))
}

func (s *Server) setProject(w http.ResponseWriter, r *http.Request, change ProjectChange) {
	err := s.changeProject(r, func(c *fsm.PutProject) {
		to := &c.Settings
		to.Hosts, to.Ports = *cmp.Or(change.Hosts, &to.Hosts), *cmp.Or(change.Ports, &to.Ports)
		to.CallAll = *cmp.Or(change.CallAll, &to.CallAll)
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

func (s *Server) defineNames(w http.ResponseWriter, r *http.Request, body ProjectNames) {
	if n := max(len(body.Names), len(body.Deletable), len(body.Volumes), len(body.Originals)); n > fsm.MaxProjectNames {
		writeError(w, fmt.Errorf("%w: names, deletable, volumes and original_names: "+
			"expected at most %d names in each, got %d", fsm.ErrOutOfRange, fsm.MaxProjectNames, n))
		return
	}

	name := r.PathValue("name")
	err := validateProject(name, fsm.ProjectSettings{})
	if i := slices.IndexFunc(body.Names, func(name string) bool { return !appspec.ValidAlias(name) }); err == nil && i >= 0 {
		err = BadRequestf("names[%d]: expected a host name in lower case, got %.80q", i, body.Names[i])
	}

	for _, volume := range slices.AppendSeq(slices.Clone(body.Volumes), maps.Keys(body.Deletable)) {
		if _, replica, ok := appspec.ParseVolumeKey(volume); err == nil && (!ok || replica != 0) {
			err = BadRequestf("deletable and volumes: expected the name of a volume, got %.80q", volume)
		}
	}

	c := fsm.DefineNames{Project: name, Names: body.Names, Complete: body.Complete, Deletable: body.Deletable,
		Volumes: body.Volumes, Originals: body.Originals, By: s.callerName(r)}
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
			ErrForbidden, c.Name, strings.Join(users, ", ")))
		return
	}
	reply(w, struct{}{}, s.commitRemoval(r.Context(), c, fsm.ErrNoSuchProject))
}

func projectPath(name string) string { return "/v1/projects/" + url.PathEscape(name) }

// Projects lists the projects.
func (c *Client) Projects(ctx context.Context) (list []ProjectInfo, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/projects", nil, &list)
}

// CreateProject creates an isolated project. It succeeds if an equal one exists.
func (c *Client) CreateProject(ctx context.Context, p NewProject) error {
	return c.call(ctx, http.MethodPost, "/v1/projects", p, nil)
}

// SetProject changes the settings of a project.
func (c *Client) SetProject(ctx context.Context, name string, change ProjectChange) error {
	return c.call(ctx, http.MethodPost, projectPath(name), change, nil)
}

// DefineNames records the names that a project's file defines, and returns the project.
func (c *Client) DefineNames(ctx context.Context, project string, names ProjectNames) (p ProjectInfo, err error) {
	return p, c.call(ctx, http.MethodPost, projectPath(project)+"/names", names, &p)
}

// RemoveProject removes a project that has no services or volumes.
func (c *Client) RemoveProject(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodDelete, projectPath(name), nil, nil)
}
