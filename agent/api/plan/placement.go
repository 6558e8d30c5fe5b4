package plan

import (
	"fmt"
	"maps"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// PlacementWarnings says why containers of a spec would not run, or not where it asks for. unplaced
// has the first container of each service that no node can take once the spec is applied.
func PlacementWarnings(v *fsm.State, spec appspec.Spec, unplaced map[string]fsm.Container) []string {
	if row, ok := unplaced[spec.Name]; ok {
		return []string{fmt.Sprintf("%s/%d cannot be placed: %s", spec.Name, row.Number, row.Reason)}
	}
	if labels := v.MissingLabels(spec); labels != "" {
		return []string{fmt.Sprintf("no node has %s: containers run only where they or their volumes already are", labels)}
	}
	return nil
}

// MayNeedPlacement reports whether the scheduler may have to find a node for a container of a service.
func MayNeedPlacement(v *fsm.State, service string) bool {
	sv, _ := v.Service(service)
	if sv.Stopped {
		return false
	}

	placed := len(sv.FinishedContainers())
	for _, row := range v.Rows(service) {
		if row.Build != sv.Newest().Build || row.Desired != fsm.Running {
			return true
		}
		placed++
	}
	return placed < max(sv.Decision.Desired, sv.Spec.Scale.Min, sv.Manual) || sv.NeedsBeforeTask()
}

// MountWarnings names the mounts of a spec that no node allows. allowed has the sources by node.
func MountWarnings(spec appspec.Spec, allowed map[string][]string) (out []string) {
	sources := slices.Concat(slices.Collect(maps.Values(allowed))...)
	for _, m := range spec.Mounts {
		if !slices.Contains(sources, m.Source) {
			out = append(out, fmt.Sprintf("no node that responds allows mounting %s: start orchd with '--allow-mount %[1]s' on the nodes that have it", m.Source))
		}
	}
	return out
}

// memoryWarning returns a warning if the containers of a spec do not fit on the nodes, and
// otherwise "". Only explicit limits count. after is the state with the spec applied.
func memoryWarning(v, after *fsm.State, spec appspec.Spec) string {
	limit := spec.Resources.ExplicitMemoryMiB()
	if limit == 0 {
		return ""
	}

	used := memoryOfOtherServices(v, spec.Name)
	var largest fsm.Node
	var capacity int64
	for _, n := range v.Nodes {
		if !mayRun(after, spec, n) {
			continue
		}
		if n.MemoryMiB == 0 { // not reported yet
			return ""
		}

		if n.MemoryMiB > largest.MemoryMiB {
			largest = n
		}
		capacity += max(0, n.MemoryMiB-used[n.ID]) / limit
	}

	sv, _ := v.Service(spec.Name)
	wanted := int64(max(spec.Scale.Min, min(sv.Decision.Desired, spec.Scale.Max)))
	switch {
	case largest.ID == "" || capacity >= wanted:
		return ""
	case limit > largest.MemoryMiB:
		return fmt.Sprintf("resources.memory_mib is %d, but the largest node that can run it, %s, has %d MiB; it starts anyway, and may be killed for lack of memory",
			limit, largest.ID, largest.MemoryMiB)
	}

	return fmt.Sprintf("resources.memory_mib is %d, so the nodes have enough memory for only %d of %d replicas; all start anyway, and may be killed for lack of memory",
		limit, capacity, wanted)
}

// mayRun reports whether a node can get containers of a spec, given its labels and their cluster volumes.
func mayRun(v *fsm.State, spec appspec.Spec, n fsm.Node) bool {
	for _, volume := range spec.Volumes {
		if r, _ := v.Volume(volume.Name); v.ScopeOf(volume) == appspec.ScopeCluster && r.Node != "" {
			return v.SameLocation(r.Node, n.ID)
		}
	}
	return n.Status != fsm.NodeDead && n.Status != fsm.NodeLeft && !n.Leaving() && n.Matches(spec)
}

// memoryOfOtherServices adds up their explicit limits by node, in MiB.
func memoryOfOtherServices(v *fsm.State, except string) map[string]int64 {
	used := map[string]int64{}
	for _, row := range v.Containers {
		if row.Service != except && row.Desired == fsm.Running && !row.StandIn {
			sv, _ := v.Service(row.Service)
			used[row.Node] += sv.Spec.Resources.ExplicitMemoryMiB()
		}
	}
	return used
}
