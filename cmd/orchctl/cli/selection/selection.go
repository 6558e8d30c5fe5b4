// Package selection decides which project a command means, and translates the names of that
// project's file into those of the cluster. It never chooses another project's service or volume
// without an error or a warning. A command declares how it uses the project with Bind.
package selection

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
)

// Project is the project that a command means. The zero value means the cluster's names.
type Project struct {
	api.ProjectInfo
	// Strict is set unless the project is only that of the directory. Lists are then filtered, and
	// the name of another project's service or volume is an error.
	Strict bool
	// Origin says what chose it, such as "from $ORCH_PROJECT".
	Origin string
	// Exists is false for a directory that was never applied.
	Exists bool
	// File has the names of its Compose file, if that is at hand.
	File compose.Outline

	all []api.ProjectInfo
	// collision is set if the directory's name leads to the project of another application.
	collision error
	// directoryServices is File.Services even if -p names another project, to which that file may be applied.
	directoryServices map[string]string
}

// Choose returns the project of --project or $ORCH_PROJECT, else a scoped user's only project, else
// that of the Compose files that apply would read.
func Choose(ctx context.Context, session *cli.Session, c *api.Client) (Project, error) {
	name, given := session.ExplicitProject()
	if given && name == "" {
		return Project{}, nil
	}

	p := Project{Strict: given, File: compose.ReadOutline(Environment())}
	var err error
	p.all, err = c.Projects(ctx)
	switch {
	case err != nil:
		return Project{}, err
	case given && name == os.Getenv(cli.ProjectVariable):
		p.Origin = "from $" + cli.ProjectVariable
	case given:
		p.Origin = "from --project"
	case OnlyProject(p.all) != "":
		name = OnlyProject(p.all)
		p.Strict = true
		p.Origin = "your only project"
	default:
		name, p.Origin = p.File.Project, "from "+p.File.File
		p.collision = CheckOrigin(ctx, c, p.File, p.all)
	}

	if p.collision != nil { // like a directory that was never applied
		return p, nil
	}

	if p.ProjectInfo, p.Exists = p.find(func(other api.ProjectInfo) bool { return other.Name == name }); !p.Exists {
		p.Name = name
	}
	if p.File.Fault == nil {
		p.directoryServices = p.File.Services
	}
	if p.File.Project != name {
		p.File = compose.Outline{} // it describes another project
	}

	if p.Strict {
		return p, p.Require()
	}

	return p, nil
}

// Reload reads the project's services and volumes again.
func (p *Project) Reload(ctx context.Context, c *api.Client) (err error) {
	if p.all, err = c.Projects(ctx); err != nil {
		return err
	}
	name := p.Name
	p.ProjectInfo, p.Exists = p.find(func(other api.ProjectInfo) bool { return other.Name == name })
	p.Name = name
	return p.Require()
}

// Environment returns the variables that a Compose file may use.
func Environment() map[string]string {
	env := map[string]string{}
	for _, e := range os.Environ() {
		name, value, _ := strings.Cut(e, "=")
		env[name] = value
	}
	return env
}

// Require returns an error unless a project was chosen for certain, and the cluster has it.
func (p Project) Require() error {
	switch {
	case p.collision != nil:
		return p.collision
	case !p.Strict && p.File.Fault != nil:
		return fmt.Errorf("cannot tell which project is meant; name it with -p PROJECT, or correct the file:\n%w", p.File.Fault)
	case p.Name == "":
		return errors.New("no project was chosen: name one with -p PROJECT, or run this in the directory of its Compose file")
	case !p.Exists:
		return fmt.Errorf("%w: %q (%s); run 'orchctl project ls' to list projects", fsm.ErrNoSuchProject, p.Name, p.Origin)
	}
	return nil
}

func (p Project) find(matches func(api.ProjectInfo) bool) (api.ProjectInfo, bool) {
	if i := slices.IndexFunc(p.all, matches); i >= 0 {
		return p.all[i], true
	}
	return api.ProjectInfo{}, false
}

// HasService reports whether the project has the service with this name in the cluster.
func (p Project) HasService(name string) bool { return hasService(p.ProjectInfo, name) }

func hasService(p api.ProjectInfo, name string) bool {
	return slices.ContainsFunc(p.Services, func(s api.ProjectService) bool { return s.Name == name })
}

func hasVolume(p api.ProjectInfo, name string) bool {
	return slices.ContainsFunc(p.Volumes, func(v api.ProjectVolume) bool { return v.Name == name })
}

// HidesService reports whether lists omit a service.
func (p Project) HidesService(name string) bool { return p.Strict && !p.HasService(name) }

// HidesVolume reports whether lists omit a volume, or a replica of one.
func (p Project) HidesVolume(key string) bool {
	name, _, _ := strings.Cut(key, ".")
	return p.Strict && !hasVolume(p.ProjectInfo, name)
}

// HidesEvent reports whether lists omit an event. Events from before fsm.ProjectLevel name no project.
func (p Project) HidesEvent(e api.Event) bool {
	return p.Strict && e.Project != p.Name && (e.Project != "" || !p.HasService(e.Service))
}

// Stages groups the services so that each comes after those that it depends on. It omits services
// that are being removed.
func (p Project) Stages() (stages [][]string) {
	left := slices.DeleteFunc(slices.Clone(p.Services), func(s api.ProjectService) bool { return s.Removing })
	for len(left) > 0 {
		var stage, all []string
		for _, s := range left {
			waits := slices.ContainsFunc(left, func(other api.ProjectService) bool { return slices.Contains(s.DependsOn, other.Name) })
			all = append(all, s.Name)
			if !waits {
				stage = append(stage, s.Name)
			}
		}
		if stage == nil { // a cycle, which rollbacks can create
			stage = all
		}
		stages = append(stages, stage)
		left = slices.DeleteFunc(left, func(s api.ProjectService) bool { return slices.Contains(stage, s.Name) })
	}
	return stages
}

// Explicit returns the project that a list is limited to, or "". As in other lists, the
// directory does not count.
func Explicit(ctx context.Context, session *cli.Session, c *api.Client) (string, error) {
	if name, _ := session.ExplicitProject(); name == "" {
		return "", nil // the node limits a scoped user
	}
	project, err := Choose(ctx, session, c)
	return project.Name, err
}
