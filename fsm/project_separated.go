package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// SeparatedProject records the separated names of a project. It outlives the project's services,
// so that a file that is applied after a delete finds its volumes again.
type SeparatedProject struct {
	Project string            `json:"project"`
	Names   appspec.Separated `json:"names"`
}

// maxSeparatedProjects is the number of records above which those of projects without a service or
// a volume are dropped.
const maxSeparatedProjects = 256

// SeparatedNames returns the separated names of a project.
func (s *State) SeparatedNames(project string) appspec.Separated {
	if i, ok := findSeparated(s.Separated, project); ok {
		return s.Separated[i].Names
	}
	return appspec.Separated{}
}

func findSeparated(s []SeparatedProject, project string) (int, bool) {
	return slices.BinarySearchFunc(s, project, func(p SeparatedProject, project string) int { return cmp.Compare(p.Project, project) })
}

// recordSeparated adds the separated names of a spec to those of its project.
func (d *draft) recordSeparated(spec appspec.Spec) {
	if spec.Separated.IsZero() || d.AtLevel() < VolumeLevel {
		return
	}
	if len(d.Separated) >= maxSeparatedProjects {
		d.Separated = filter(d.Separated, d.projectInUse)
	}
	d.Separated, d.Changed = slices.Clone(d.Separated), d.index
	i, ok := findSeparated(d.Separated, spec.Project)
	if !ok {
		d.Separated = slices.Insert(d.Separated, i, SeparatedProject{Project: spec.Project})
	}
	d.Separated[i].Names = d.Separated[i].Names.With(spec.Separated)
}

func (s *State) projectInUse(p SeparatedProject) bool {
	if s.IsIsolated(p.Project) || len(s.ProjectKeptEnv(p.Project)) > 0 {
		return true
	}
	for _, name := range p.Names.Volumes {
		if len(s.DirectoriesOf(name)) > 0 {
			return true
		}
	}
	return slices.ContainsFunc(s.Services, func(sv Service) bool { return sv.Spec.Project == p.Project }) ||
		slices.ContainsFunc(s.Volumes, func(r VolumeRecord) bool { return r.Project == p.Project })
}

// maxNameLength is the maximum length of a service or volume name.
const maxNameLength = 31

// SeparatedName returns PROJECT-NAME. If that is too long, and from the second attempt on, the name
// is shortened and ends with a hash.
func SeparatedName(project, nameInFile string, attempt int) string {
	prefix := strings.ReplaceAll(project, "_", "-")
	if prefix == "" || prefix[0] < 'a' { // a name begins with a letter
		prefix = "p" + prefix
	}
	if name := prefix + "-" + nameInFile; len(name) <= maxNameLength && attempt == 0 {
		return name
	}
	hash := sha256.Sum256(fmt.Appendf(nil, "%s/%s/%d", project, nameInFile, attempt))
	const readable = maxNameLength - len("-123456")
	name := fmt.Sprintf("%.*s-%s", max(8, readable-len(nameInFile)-1), prefix, nameInFile)
	return fmt.Sprintf("%.*s-%.3x", readable, name, hash)
}

func hasValue(names map[string]string, name string) bool {
	for _, value := range names {
		if value == name {
			return true
		}
	}
	return false
}
