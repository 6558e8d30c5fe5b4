package selection

import (
	"fmt"
	"maps"
	"slices"

	"orch/agent/api"
)

// KeptVolume is a volume that stays when its project's services are removed.
type KeptVolume struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

// SplitVolumes divides the volumes that the project owns or mounts into those that may be deleted with
// it, and the others. mounts has the volumes of each service in the cluster.
func (p Project) SplitVolumes(mounts map[string][]string) (deleted []string, kept []KeptVolume) {
	deleted, kept = []string{}, []KeptVolume{}
	borrowed := map[string]bool{}
	for _, s := range p.Services {
		for _, name := range mounts[s.Name] {
			if !hasVolume(p.ProjectInfo, name) {
				borrowed[name] = true
			}
		}
	}

	for _, v := range p.Volumes {
		if reason := p.reasonToKeep(v, mounts); reason != "" {
			kept = append(kept, KeptVolume{v.Name, reason})
		} else {
			deleted = append(deleted, v.Name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(borrowed)) {
		kept = append(kept, KeptVolume{name, "it does not belong to this project"})
	}

	return deleted, kept
}

// reasonToKeep returns "" only if a volume is known to be the project's alone.
func (p Project) reasonToKeep(v api.ProjectVolume, mounts map[string][]string) string {
	for _, service := range slices.Sorted(maps.Keys(mounts)) {
		if !p.HasService(service) && slices.Contains(mounts[service], v.Name) {
			return fmt.Sprintf("service %s, which is not in this project, mounts it", service)
		}
	}
	if !v.Deletable {
		return fmt.Sprintf("it is external, was made from a directory, or no apply has recorded it as the project's own; 'orchctl volume rm %s' deletes it", v.Name)
	}
	return ""
}
