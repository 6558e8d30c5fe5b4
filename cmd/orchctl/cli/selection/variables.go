package selection

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
)

// ServiceVariables names the variables that 'orchctl env' has given one service.
type ServiceVariables struct {
	Service string   `json:"service"`
	Names   []string `json:"names"`
	Project string   `json:"-"`
	Absent  bool     `json:"-"`
	// Kept is set if they outlive the service.
	Kept bool `json:"-"`
}

func (v ServiceVariables) String() string {
	noun := "variables"
	if len(v.Names) == 1 {
		noun = "variable"
	}
	return fmt.Sprintf("%s %s of service %s", noun, strings.Join(v.Names, ", "), v.Service)
}

// LossWarning says why variables that are not Kept are deleted with their service.
func (v ServiceVariables) LossWarning() string {
	if v.Project == "" {
		return fmt.Sprintf("%s will be lost, because no project keeps the variables of that service", v)
	}
	return fmt.Sprintf("%s will be lost: projects keep variables only after 'orchctl upgrade --finish'", v)
}

// ReadVariables returns the variables of each service that has any, including absent ones.
func ReadVariables(ctx context.Context, c *api.Client) (all []ServiceVariables, err error) {
	list, err := c.AllEnv(ctx)
	positions := map[[2]string]int{}
	for _, v := range list {
		key := [2]string{v.Project, v.Service}
		if _, listed := positions[key]; !listed {
			positions[key] = len(all)
			all = append(all, ServiceVariables{Service: v.Service, Project: v.Project, Absent: v.Absent, Kept: v.Kept})
		}
		entry := &all[positions[key]]
		entry.Names = append(entry.Names, v.Name)
	}
	slices.SortStableFunc(all, func(a, b ServiceVariables) int { return strings.Compare(a.Service, b.Service) })
	return all, err
}

// ProjectVariables is ReadVariables for one project.
func ProjectVariables(ctx context.Context, c *api.Client, p api.ProjectInfo) ([]ServiceVariables, error) {
	all, err := ReadVariables(ctx, c)
	return slices.DeleteFunc(all, func(v ServiceVariables) bool { return v.Project != p.Name }), err
}
