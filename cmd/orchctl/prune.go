package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// commonProject returns the project that all specs belong to, or an error if there is none.
func commonProject(specs []fsm.Spec) (string, error) {
	for _, s := range specs {
		if s.Project == "" || s.Project != specs[0].Project {
			return "", fmt.Errorf("--prune removes services by project: add the same 'project: NAME' to every service in this file, including %s",
				s.Name)
		}
	}
	if len(specs) == 0 {
		return "", errors.New("--prune: there is no service in this file")
	}
	return specs[0].Project, nil
}

// planDeletions returns a deletion plan for each service of the project that is not in inFile.
func planDeletions(ctx context.Context, c *api.Client, project string, inFile []string) (out []applyResult, err error) {
	s, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range cli.ServiceNames(s) {
		if slices.Contains(inFile, name) {
			continue
		}
		spec, err := c.Spec(ctx, name, 0)
		switch {
		case errors.Is(err, fsm.ErrNoSuchService): // deleted in the meantime
		case err != nil:
			return nil, fmt.Errorf("service %s: %w", name, err)
		case spec.Project == project:
			out = append(out, applyResult{Plan: api.Plan{Service: name, Changes: []api.Change{}, Rows: []api.PlanRow{}, Base: 1}, Dropped: true})
		}
	}
	return out, nil
}

// appendDeletions appends the plans for the services that --prune deletes. Like Compose's
// --remove-orphans, it keeps the skipped services, which are still in the file.
func appendDeletions(ctx context.Context, timeout time.Duration, c *api.Client, specs []fsm.Spec, skipped []string,
	plans []applyResult) ([]applyResult, error) {
	project, err := commonProject(specs)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var inFile []string
	for _, s := range specs {
		inFile = append(inFile, s.Name)
	}
	for _, name := range skipped { // every spec has the separated names of its whole project
		inFile = append(inFile, cmp.Or(specs[0].Separated.Services[name], name))
	}
	deletions, err := planDeletions(ctx, c, project, inFile)
	return append(plans, deletions...), err
}

// deletionsFirst returns the indexes of plans in the order in which they are carried out. Deletions
// come first: the leader waits for a deleted service's containers before it starts another user
// of its volume, so a renamed database never has two servers.
func deletionsFirst(plans []applyResult) []int {
	var deletions, others []int
	for i, p := range plans {
		if p.Dropped {
			deletions = append(deletions, i)
		} else {
			others = append(others, i)
		}
	}
	return append(deletions, others...)
}
