package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// projectRestore is what a restore does to the records of projects.
type projectRestore struct {
	projects []fsm.Project // those of the snapshot
	cluster  *fsm.State
}

// planProjectRestore refuses a restore that would leave an isolated project open, or that would fail
// half-way because it takes a service from or into one.
func planProjectRestore(from, to *fsm.State) (projectRestore, error) {
	if to.AtLevel() < fsm.ProjectLevel {
		if i := slices.IndexFunc(from.Projects, func(p fsm.Project) bool { return p.Isolated }); i >= 0 {
			return projectRestore{}, fmt.Errorf("project %s is isolated, which this cluster does not support yet: run 'orchctl upgrade --finish' first",
				from.Projects[i].Name)
		}
		return projectRestore{}, nil
	}
	for _, sv := range from.Services {
		old, exists := to.Service(sv.Name)
		isolated := slices.ContainsFunc([]string{sv.Spec.Project, old.Spec.Project}, func(p string) bool { return from.IsIsolated(p) || to.IsIsolated(p) })
		if exists && !sv.Removing && old.Spec.Project != sv.Spec.Project && isolated {
			return projectRestore{}, fmt.Errorf("service %s has project %q in the snapshot and %q in the cluster, and services cannot move from or into an isolated project: remove it with 'orchctl service rm %[1]s' first",
				sv.Name, sv.Spec.Project, old.Spec.Project)
		}
	}
	return projectRestore{from.Projects, to}, nil
}

func (r projectRestore) describe(w io.Writer) {
	var lines []string
	for _, p := range r.projects {
		now, exists := r.cluster.Project(p.Name)
		switch {
		case p.Isolated && !exists:
			lines = append(lines, fmt.Sprintf("Project %s is created, and is isolated.", p.Name))
		case p.Isolated && !now.Isolated:
			lines = append(lines, fmt.Sprintf("Project %s is isolated again, which replaces its containers.", p.Name))
		}
		if exists && !now.Settings.Equal(p.Settings) {
			lines = append(lines, fmt.Sprintf("Project %s gets the settings that it has in the snapshot.", p.Name))
		}
	}
	if len(lines) > 0 {
		fmt.Fprintf(w, "\n%s\n", strings.Join(lines, "\n"))
	}
}

// restore must run before volumes and services are restored, so that no container of an isolated
// project ever runs in an open one. A project that has been isolated since stays so.
func (r projectRestore) restore(ctx context.Context, c *api.Client) error {
	for _, p := range r.projects {
		now, exists := r.cluster.Project(p.Name)
		var err error
		if p.Isolated && !exists {
			err = c.CreateProject(ctx, api.NewProject{Name: p.Name})
		} else if p.Isolated && !now.Isolated {
			err = c.IsolateProject(ctx, p.Name, true)
		}
		if err == nil { // this also creates an open project
			_, err = c.DefineNames(ctx, p.Name, api.ProjectNames{Names: p.Names})
		}
		if s := p.Settings; err == nil && !s.Equal(now.Settings) {
			hosts, ports := append([]string{}, s.Hosts...), append([]int{}, s.Ports...) // null would keep the current ones
			err = c.SetProject(ctx, p.Name, api.ProjectChange{Hosts: &hosts, Ports: &ports, CallAll: &s.CallAll})
		}
		if err != nil {
			return fmt.Errorf("project %s: %w", p.Name, err)
		}
	}
	return nil
}
