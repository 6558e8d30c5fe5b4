package apply

import (
	"fmt"
	"regexp"
	"slices"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

// restarts reports whether a service gets a new revision even if nothing has changed.
func (a *applier) restarts(service string) bool {
	return a.force || slices.Contains(a.retried, service)
}

// beforeBuild returns plans that restart the preview's services whose run or before command has failed.
// A CI job is repeated for that purpose.
func (a *previewTarget) beforeBuild(specs []appspec.Spec, plans []Result) ([]Result, error) {
	ctx, cancel := a.requestContext()
	defer cancel()

	status, err := a.client.Status(ctx)
	if err != nil {
		return nil, fmt.Errorf("look for failed services: %w", err)
	}

	for _, p := range plans {
		failed := slices.ContainsFunc(status.Services, func(s api.ServiceStatus) bool {
			return s.Name == p.Service && s.State == api.StateFailed
		})
		beforeFailed := p.Before != nil && p.Before.Failed
		if (failed || beforeFailed) && !p.Stopped {
			a.retried = append(a.retried, p.Service)
			fmt.Fprintf(a.Stderr, "service %s has failed, so the plan tries it again\n", p.Service)
		}
	}

	if len(a.retried) == 0 {
		return plans, nil
	}

	return a.planSpecs(specs)
}

var scratchDirectoryRE = regexp.MustCompile(`^(/var)?/(tmp|run|dev|cache|log)(/|$)`)

// lostSeedWarnings names the stores that a run may seed and that a sleep empties, because waking repeats no
// run. A store is a database, or a service that a run depends on and that needs no other.
func lostSeedWarnings(specs []appspec.Spec, plans []Result) (warnings []string) {
	hasRun := func(s appspec.Spec) bool { return s.RunOnce || len(s.Before) > 0 }
	seeded, anyRun := map[string]bool{}, slices.ContainsFunc(specs, hasRun)
	for _, s := range slices.Backward(specs) { // dependencies come first
		for name := range s.DependsOn {
			seeded[name] = seeded[name] || seeded[s.Name] || hasRun(s)
		}
	}

	for i, s := range specs {
		needsServer := slices.ContainsFunc(specs, func(o appspec.Spec) bool {
			return !o.RunOnce && s.DependsOn[o.Name] != ""
		})

		mayBeSeededDatabase := compose.IsStatefulImage(s.Image) && anyRun
		isStore := mayBeSeededDatabase || (seeded[s.Name] && !needsServer)
		inMemory := slices.DeleteFunc(slices.Clone(s.Tmpfs), scratchDirectoryRE.MatchString)
		keepsData := len(s.Volumes) > 0 && len(inMemory) == 0
		if s.RunOnce || !isStore || keepsData {
			continue
		}

		dir := slices.Concat(inMemory, plans[i].ImageVolumes, []string{"/ITS/DATA/DIRECTORY"})[0]
		warnings = append(warnings, fmt.Sprintf("service %s loses the data in %s when the preview sleeps, and waking "+
			"repeats no one-time service or before command: if one of them seeds it, mount a volume there, with "+
			"'volumes: [{name: %[1]s-data, target: %[2]s}]' (Compose: '%[1]s-data:%[2]s')", s.NameInFile(), dir))
	}

	return warnings
}
