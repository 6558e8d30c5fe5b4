package apply

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// check refuses mounts and volumes that cannot work in this cluster, and completes the specs with the
// data that their services already have.
func (a *applier) check(file specFile, specs []appspec.Spec) (imageVolumes, error) {
	var err error
	if a.prune {
		err = checkOneProject(specs)
	}
	if err == nil && !a.takeOver { // a take-over shows its plan first
		err = a.checkHostPaths(file.binds.HostPaths, specs)
	}
	if err == nil {
		err = a.checkEarlierVolumes(file.binds.Copies, specs)
	}
	if err == nil {
		err = a.checkRenames(file, specs)
	}
	if err == nil {
		err = a.chooseVolumeData(specs)
	}
	if err != nil {
		return imageVolumes{}, err
	}

	return a.keepImageVolumes(specs)
}

// checkOneProject returns an error unless all specs belong to one project, as --prune requires.
func checkOneProject(specs []appspec.Spec) error {
	for _, s := range specs {
		if s.Project == "" || s.Project != specs[0].Project {
			return fmt.Errorf("--prune removes services by project: add the same 'project: NAME' to every service in this file, including %s",
				s.Name)
		}
	}
	if len(specs) == 0 {
		return errors.New("--prune: there is no service in this file")
	}
	return nil
}

// checkHostPaths refuses the host paths that no node allows, because their containers could not
// start.
func (a *applier) checkHostPaths(paths []compose.HostPath, specs []appspec.Spec) error {
	paths = slices.DeleteFunc(slices.Clone(paths), func(p compose.HostPath) bool { // x-orch may have replaced the mounts
		return !slices.ContainsFunc(specs, func(s appspec.Spec) bool { return slices.Contains(s.Mounts, p.Mount) })
	})
	if len(paths) == 0 {
		return nil
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	const onlyThisNode = false
	allowed, err := a.client.AllowedMounts(ctx, onlyThisNode)
	if err != nil {
		return fmt.Errorf("%s: find the nodes that allow %s with --allow-mount: %w", paths[0].At, paths[0].Mount.Source, err)
	}

	var refusals []error
	for _, p := range paths {
		nodes := slices.DeleteFunc(slices.Sorted(maps.Keys(allowed)), func(node string) bool { return !slices.Contains(allowed[node], p.Mount.Source) })
		switch {
		case len(nodes) == 0:
			refusals = append(refusals, fmt.Errorf("%s: no node allows mounting %s: start orchd with '--allow-mount %[2]s' on the nodes that have it, or %s",
				p.At, p.Mount.Source, hostPathAlternative(p.Mount)))
		case len(nodes) > 1 && p.Mount.Writable:
			a.warnOfData("each of %s has its own %s, and its data does not move with a container; "+
				"for data, set 'x-orch: {as: volume}' in the long form of the mount",
				strings.Join(nodes, ", "), p.Mount.Source)
		}
	}

	return errors.Join(refusals...)
}

func hostPathAlternative(m appspec.Mount) string {
	if m.Writable {
		return "set 'x-orch: {as: volume}' in the long form of the mount, so that the cluster stores its data"
	}
	return "set 'x-orch: {as: copy}' in the long form of the mount to send its content from this machine " +
		"('as: volume' if it has data)"
}

// checkEarlierVolumes refuses to send a directory whose volume is left from a deleted service. The
// service would start without its data.
func (a *applier) checkEarlierVolumes(copies []compose.LocalDirectory, specs []appspec.Spec) error {
	if len(copies) == 0 {
		return nil
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	owners, err := a.client.Owners(ctx)
	if err != nil {
		return err
	}

	var refusals []error
	for _, dir := range copies {
		project := specs[0].Project
		if name := cmp.Or(owners.Separated[project].Volumes[dir.Volume], dir.Volume); slices.Contains(owners.Volumes[name], project) {
			refusals = append(refusals, fmt.Errorf("%s: %s has local files, but was applied as volume %s before: choose with 'x-orch: {as: volume}' or 'x-orch: {as: copy}' in the long form of the mount",
				dir.At, dir.Name, name))
		}
	}

	return errors.Join(refusals...)
}

// chooseVolumeData decides which directory a new cluster volume keeps if several nodes have one:
// that of --data-from, or of the node that the user enters at the prompt. Scripts get the plan's
// error instead.
func (a *applier) chooseVolumeData(specs []appspec.Spec) error {
	for i := range specs {
		specs[i].Source.DataFrom = a.dataFrom
		if a.dataFrom != "" || len(specs[i].Volumes) == 0 || !a.hasTerminal() {
			continue
		}

		err := a.tryPlan(specs, i)
		if !errors.Is(err, fsm.ErrVolumeAmbiguous) {
			continue
		}

		fmt.Fprintf(a.Stderr, "service %s: %v\nKeep the data of which node? ", specs[i].Name, err)
		resume := a.pauseRenewals()
		line, _ := bufio.NewReader(a.promptInput()).ReadString('\n')
		resume()
		if specs[i].Source.DataFrom = strings.TrimSpace(line); specs[i].Source.DataFrom == "" {
			return errors.New("nothing was done")
		}
	}

	return checkScopes(specs)
}

// tryPlan returns the error of the i-th spec's plan, for which it makes a connection of its own.
func (a *applier) tryPlan(specs []appspec.Spec, i int) error {
	c, err := a.Connect(a.ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := a.requestContext()
	defer cancel()
	_, err = c.Plan(ctx, specs[i], a.options(specs, i))
	return err
}

// checkScopes finds two services of one file that declare a volume differently, before the first
// of them is applied.
func checkScopes(specs []appspec.Spec) error {
	for i, spec := range specs {
		for _, v := range spec.Volumes {
			j := slices.IndexFunc(specs[:i], func(other appspec.Spec) bool {
				theirs, _ := other.Volume(v.Name)
				return theirs.Scope != "" && v.Scope != "" && theirs.Scope != v.Scope
			})
			if j >= 0 {
				theirs, _ := specs[j].Volume(v.Name)
				return fmt.Errorf("volume %s has scope %s in service %s, and scope %s in service %s: declare it the same way in both, or use another name",
					v.Name, theirs.Scope, specs[j].Name, v.Scope, spec.Name)
			}
		}
	}
	return nil
}
