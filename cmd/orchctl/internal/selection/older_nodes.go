package selection

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

// projectsOfOlderNode derives the projects from the routes of earlier releases, which have no
// aliases or dependencies.
func projectsOfOlderNode(ctx context.Context, c *api.Client) (list []api.ProjectInfo, err error) {
	owners, err := c.Owners(ctx)
	if errors.Is(err, api.ErrForbidden) {
		owners, err = ownersForReader(ctx, c)
	}
	if errors.Is(err, api.ErrNoRoute) {
		return nil, nil // that release has no projects
	}
	project := func(name string) *api.ProjectInfo {
		i := slices.IndexFunc(list, func(p api.ProjectInfo) bool { return p.Name == name })
		if i < 0 {
			i, list = len(list), append(list, api.ProjectInfo{Name: name})
		}
		return &list[i]
	}
	for _, name := range slices.Sorted(maps.Keys(owners.Services)) {
		p := project(owners.Services[name])
		p.Services = append(p.Services, api.ProjectService{Name: name, NameInFile: nameInFile(owners.Separated[p.Name].Services, name)})
	}
	for _, name := range slices.Sorted(maps.Keys(owners.Volumes)) {
		for _, owner := range owners.Volumes[name] {
			p := project(owner)
			p.Volumes = append(p.Volumes, api.ProjectVolume{Name: name, NameInFile: nameInFile(owners.Separated[p.Name].Volumes, name)})
		}
	}
	return slices.DeleteFunc(list, func(p api.ProjectInfo) bool { return p.Name == "" }), err
}

// ReadDependencies completes what Stages needs, if the node is an older one.
func (p *Project) ReadDependencies(ctx context.Context, c *api.Client) error {
	for i := 0; p.olderNode && i < len(p.Services); i++ {
		spec, err := c.Spec(ctx, p.Services[i].Name, 0)
		if err != nil {
			return fmt.Errorf("service %s: %w", p.Services[i].Name, err)
		}
		p.Services[i].DependsOn = slices.Collect(maps.Keys(spec.DependsOn))
	}
	return nil
}

func nameInFile(separated map[string]string, name string) string {
	for plain, inCluster := range separated {
		if inCluster == name {
			return plain
		}
	}
	return name
}

// ownersForReader is Client.Owners for the role read. It takes PROJECT-NAME for a separated name.
func ownersForReader(ctx context.Context, c *api.Client) (api.Owners, error) {
	o := api.Owners{Services: map[string]string{}, Volumes: map[string][]string{}, Separated: map[string]fsm.Separated{}}
	overview, err := c.Overview(ctx)
	if err != nil {
		return o, err
	}
	separated := func(project, name string) map[string]string {
		return map[string]string{strings.TrimPrefix(name, fsm.SeparatedName(project, "", 0)): name}
	}
	for name, s := range overview.Services {
		o.Services[name] = s.Project
		o.Separated[s.Project] = o.Separated[s.Project].With(fsm.Separated{Services: separated(s.Project, name)})
	}
	volumes, err := c.Volumes(ctx, false)
	for _, v := range volumes {
		name, _, _ := strings.Cut(v.Name, ".")
		o.Volumes[name] = []string{v.Project}
		o.Separated[v.Project] = o.Separated[v.Project].With(fsm.Separated{Volumes: separated(v.Project, name)})
	}
	return o, err
}
