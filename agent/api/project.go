package api

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"orch/fsm"
)

// ProjectInfo describes a project. Below fsm.ProjectLevel it is derived from the services.
type ProjectInfo struct {
	Name     string `json:"name"`
	Isolated bool   `json:"isolated"`
	// PlainNames is set if the project is isolated, and has given no service or volume its prefix so far.
	PlainNames bool `json:"plain_names,omitempty"`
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
	// OnlyForRun is set if 'orchctl run' has stored it, and no apply has deployed it.
	OnlyForRun bool `json:"only_for_run,omitempty"`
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

	SharedNetworks *[]string `json:"shared_networks,omitempty"`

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
	// IsolateNew needs fsm.SafeDefaultsLevel. Without it, a new project is open.
	IsolateNew bool `json:"isolate_new,omitempty"`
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

// AdoptProject gives the isolated project from a new name. A dry run only returns why that would be refused.
func (c *Client) AdoptProject(ctx context.Context, name, from string, dryRun bool) error {
	method := http.MethodPost
	if dryRun {
		method = http.MethodGet
	}
	return c.call(ctx, method, projectPath(name)+"/adopt?from="+url.QueryEscape(from), nil, nil)
}

// RemoveProject removes a project that has no services or volumes.
func (c *Client) RemoveProject(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodDelete, projectPath(name), nil, nil)
}

// LockProject takes the lock of a project for the holder id, or renews it; see fsm.LockProject.
func (c *Client) LockProject(ctx context.Context, project, id string, renew bool) error {
	return c.call(ctx, http.MethodPost, projectPath(project)+"/lock?id="+url.QueryEscape(id)+"&renew="+queryFlag(renew), nil, nil)
}

// UnlockProject releases the lock of a project, if id holds it.
func (c *Client) UnlockProject(ctx context.Context, project, id string) error {
	return c.call(ctx, http.MethodDelete, projectPath(project)+"/lock?id="+url.QueryEscape(id), nil, nil)
}

// ProjectsHeader has the projects whose services a list should have, each followed by a comma.
const ProjectsHeader = "Orch-Projects"

type projectsKey struct{}

// WithProjects returns a context with which lists may leave out the services of other projects, with their
// containers, events and certificates. The empty name stands for no project. With nil, they leave out nothing.
func WithProjects(ctx context.Context, projects []string) context.Context {
	return context.WithValue(ctx, projectsKey{}, projects)
}

func setProjectsHeader(ctx context.Context, header http.Header) {
	if projects, _ := ctx.Value(projectsKey{}).([]string); projects != nil {
		header.Set(ProjectsHeader, strings.Join(append(slices.Clip(projects), ""), ","))
	}
}

// IsolationPlan is what isolating a project does.
type IsolationPlan struct {
	// Project is as it would be afterwards.
	Project ProjectInfo `json:"project"`
	// Unchanged is set if it is isolated already.
	Unchanged bool `json:"unchanged,omitempty"`
	// Cut has the known calls that are allowed now and would be refused.
	Cut Calls `json:"cut"`
	// Public has the hosts and published ports that stay open to everybody, by service.
	Public map[string][]string `json:"public"`
	// Shared describes the volumes and hosts that it shares with other projects. They stay shared, so
	// isolating it has to allow that.
	Shared   []string `json:"shared,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

// PlanIsolation returns what IsolateProject would do.
func (c *Client) PlanIsolation(ctx context.Context, name string) (p IsolationPlan, err error) {
	return p, c.call(ctx, http.MethodGet, projectPath(name)+"/isolate", nil, &p)
}

// IsolateProject isolates a project. The leader then replaces its containers. share allows
// IsolationPlan.Shared.
func (c *Client) IsolateProject(ctx context.Context, name string, share bool) error {
	return c.call(ctx, http.MethodPost, projectPath(name)+"/isolate?share="+queryFlag(share), nil, nil)
}
