package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
)

// checkEarlierVolumes refuses to send a directory whose volume is left from a deleted service. The
// service would start without its data.
func (a *app) checkEarlierVolumes(ctx context.Context, c *api.Client, copies []compose.LocalDirectory, specs []fsm.Spec) error {
	if len(copies) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	owners, err := readOwners(ctx, c)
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

// uploadBundles uploads the archives that the specs refer to and the cluster lacks.
func uploadBundles(ctx context.Context, c *api.Client, archives map[string][]byte, specs []fsm.Spec) error {
	done := map[string]bool{}
	for _, spec := range specs {
		for _, b := range spec.Bundles {
			if archives[b.Digest] == nil || done[b.Digest] {
				continue
			}
			found, err := c.ReplicateBundle(ctx, b.Digest)
			if err == nil && !found {
				err = c.PutBundle(ctx, b.Digest, bytes.NewReader(archives[b.Digest]))
			}
			if err != nil {
				return fmt.Errorf("service %s: upload the content of %s: %w", spec.Name, b.Target, err)
			}
			done[b.Digest] = true
		}
	}
	return nil
}

// checkHostPaths refuses the host paths that no node allows, because their containers could not
// start.
func (a *app) checkHostPaths(ctx context.Context, c *api.Client, paths []compose.HostPath, specs []fsm.Spec) error {
	paths = slices.DeleteFunc(slices.Clone(paths), func(p compose.HostPath) bool { // x-orch may have replaced the mounts
		return !slices.ContainsFunc(specs, func(s fsm.Spec) bool { return slices.Contains(s.Mounts, p.Mount) })
	})
	if len(paths) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	allowed, err := c.AllowedMounts(ctx, false)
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
			fmt.Fprintf(a.Stderr, "%s: each of %s has its own %s, and its data does not move with a container: for data, use a volume\n",
				p.At, strings.Join(nodes, ", "), p.Mount.Source)
		}
	}
	return errors.Join(refusals...)
}

func hostPathAlternative(m fsm.Mount) string {
	if m.Writable {
		return "use a relative path or a named volume, which the cluster stores"
	}
	return "use a relative path, whose content is sent from this machine"
}

// volumeInCluster returns the name that a volume of the file has in the specs, or "" if none mounts
// it.
func volumeInCluster(specs []fsm.Spec, nameInFile string) string {
	for _, spec := range specs {
		if v, ok := spec.Volume(cmp.Or(spec.Separated.Volumes[nameInFile], nameInFile)); ok {
			return v.Name
		}
	}
	return ""
}
