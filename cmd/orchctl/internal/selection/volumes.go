package selection

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
)

// KeptVolume is a volume that stays when its project's services are removed.
type KeptVolume struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

// generatedNameRE matches the names of anonymous volumes and of those that were made from directories.
var generatedNameRE = regexp.MustCompile(`-[0-9a-f]{6}$`)

// SplitVolumes divides the volumes that the project owns or mounts into those that may be deleted with
// it, and the others. mounts has the volumes of each service in the cluster.
func (p Project) SplitVolumes(ctx context.Context, c *api.Client, mounts map[string][]string) (deleted []string, kept []KeptVolume, err error) {
	deleted, kept = []string{}, []KeptVolume{}
	anonymous, borrowed := map[string]bool{}, map[string]bool{}
	for _, s := range p.Services {
		if len(mounts[s.Name]) == 0 {
			continue
		}
		spec, err := c.Spec(ctx, s.Name, 0)
		if err != nil {
			return nil, nil, fmt.Errorf("service %s: %w", s.Name, err)
		}
		for _, v := range spec.Volumes {
			anonymous[compose.AnonymousVolumeName(s.NameInFile, v.Target)] = true
			if !hasVolume(p.ProjectInfo, v.Name) {
				borrowed[v.Name] = true
			}
		}
	}
	for _, v := range p.Volumes {
		if reason := p.reasonToKeep(v, anonymous[v.NameInFile], mounts); reason != "" {
			kept = append(kept, KeptVolume{v.Name, reason})
		} else {
			deleted = append(deleted, v.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(borrowed)) {
		kept = append(kept, KeptVolume{name, "it does not belong to this project"})
	}
	return deleted, kept, nil
}

// reasonToKeep returns "" only if a volume is known to be neither external nor made from a directory.
// The state does not record that, but an external volume never gets the project's prefix, and a
// directory's volume always has a generated name.
func (p Project) reasonToKeep(v api.ProjectVolume, anonymous bool, mounts map[string][]string) string {
	for _, service := range slices.Sorted(maps.Keys(mounts)) {
		if !p.HasService(service) && slices.Contains(mounts[service], v.Name) {
			return fmt.Sprintf("service %s, which is not in this project, mounts it", service)
		}
	}
	advice := fmt.Sprintf("; 'orchctl volume rm %s' deletes it", v.Name)
	switch {
	case p.File.External[v.NameInFile]:
		return "it is external"
	case anonymous, p.File.Fault == nil && p.File.Volumes[v.NameInFile] == v.NameInFile:
		return ""
	case generatedNameRE.MatchString(v.NameInFile):
		return "its name suggests that it was made from a directory" + advice
	case v.Name != v.NameInFile:
		return ""
	case p.File.File == "" || p.File.Fault != nil:
		return "it may be external, which only the project's Compose file (-f) can tell" + advice
	}
	return p.File.File + " does not define it, so it may have been external" + advice
}
