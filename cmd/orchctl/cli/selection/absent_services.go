package selection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// AbsentRule says which services a command accepts besides those that exist.
type AbsentRule int

// The rules, each of which includes the one before.
const (
	WithVariables AbsentRule = iota + 1 // those that the project keeps variables for
	InFile                              // those of the directory's file
)

// IsPresent reports whether the project has a service with this name in the cluster that is not being removed.
func (p Project) IsPresent(name string) bool {
	return slices.ContainsFunc(p.Services, func(s api.ProjectService) bool { return s.Name == name && !s.Removing })
}

// absentService returns the absent service of the project that a name means, or the zero value.
func (p Project) absentService(ctx context.Context, c *api.Client, rule AbsentRule, name string) (Target, error) {
	if rule == 0 || p.Name == "" || p.IsPresent(p.ownService(name).Name) {
		return Target{}, nil
	}
	inFile := p.directoryServices[strings.ToLower(name)]
	if kept := p.keptService(cmp.Or(inFile, strings.ToLower(name))); kept != "" {
		return p.absentTarget(kept, name), nil
	}
	if rule != InFile || inFile == "" {
		return Target{}, nil
	}
	owners, err := c.Owners(ctx)
	if err != nil || owners.Level < fsm.IntegrityLevel || p.runsWithoutProject(owners.Services, inFile) {
		return Target{}, err
	}
	return p.absentTarget(inFile, name), nil
}

// runsWithoutProject reports whether a service of the file was applied before it had a project, and so is not absent.
func (p Project) runsWithoutProject(owners map[string]string, name string) bool {
	owner, exists := owners[name]
	return exists && owner == "" && (!p.Isolated || p.PlainNames)
}

// keptService finds a service with kept variables by its name in the file, else by that in the cluster.
func (p Project) keptService(name string) (found string) {
	for _, s := range p.Absent {
		if s.NameInFile == name {
			return s.Name
		}
		if s.Name == name {
			found = name
		}
	}
	return found
}

func (p Project) absentTarget(name, typed string) Target {
	t := p.inside(name)
	t.Absent = true
	owner, taken := p.find(func(other api.ProjectInfo) bool { return other.Name != p.Name && hasService(other, typed) })
	if taken && !p.Strict {
		t.Warning = fmt.Sprintf("using the absent service %s of project %s; for that of project %s, pass -p %[3]s",
			typed, p.Name, owner.Name)
	}
	return t
}

// AbsentServices returns the names of all absent services that a rule accepts.
func (p Project) AbsentServices(rule AbsentRule) (names []string) {
	for _, s := range p.Absent {
		if rule >= WithVariables {
			names = append(names, s.Name)
		}
	}
	for _, name := range slices.Compact(slices.Sorted(maps.Values(p.directoryServices))) {
		if rule == InFile && p.keptService(name) == "" && !p.IsPresent(p.ownService(name).Name) {
			names = append(names, name)
		}
	}
	return names
}

// requireFor is Require, except that a command for the services of the file can come before the first apply.
func (p Project) requireFor(ctx context.Context, c *api.Client, rule Rule) error {
	acceptsFile := rule.Absent == InFile && p.Name != "" && len(p.directoryServices) > 0
	if !acceptsFile || len(p.Stages()) > 0 {
		return p.Require()
	}
	owners, err := c.Owners(ctx)
	for _, name := range p.AbsentServices(InFile) {
		if p.keptService(name) == "" && p.runsWithoutProject(owners.Services, name) {
			return fmt.Errorf("service %s runs without a project: choose it with --service %[1]s -p ''", name)
		}
	}
	return err
}

// allowBeforeFirstApply drops the error of Choose that a project does not exist, if it is the directory's own.
// Any other name may be misspelled.
func (p Project) allowBeforeFirstApply(err error) error {
	if !errors.Is(err, fsm.ErrNoSuchProject) || len(p.directoryServices) == 0 {
		return err
	}
	if p.File.Project == p.Name {
		return nil
	}
	return fmt.Errorf("%w, or 'orchctl project create' to add one", err)
}

// deployed returns the project without the services that are only stored for 'orchctl run'.
func (p Project) deployed() Project {
	p.Services = slices.DeleteFunc(slices.Clone(p.Services), func(s api.ProjectService) bool { return s.OnlyForRun })
	return p
}

// undeployedService returns the name of the spec that SERVICE[/NUMBER] means in the directory's file, if the project
// exists and has not deployed it. Otherwise it returns "".
func (p Project) undeployedService(arg string) string {
	name, _, _ := strings.Cut(arg, "/")
	inFile := p.directoryServices[strings.ToLower(name)]
	if !p.Exists || inFile == "" {
		return ""
	}

	deployed := p.deployed()
	if deployed.ownService(name).Name != "" || deployed.ownService(inFile).Name != "" {
		return ""
	}
	return inFile
}
