package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Separated lists the services and volumes of a project whose names in the cluster differ from
// those in the project's file, because another project had the name first or because the project is
// isolated. The keys are the names in the file, and the values those in the cluster.
type Separated struct {
	Services map[string]string `json:"services,omitempty" yaml:"services,omitempty"`
	Volumes  map[string]string `json:"volumes,omitempty" yaml:"volumes,omitempty"`
}

// IsZero reports whether nothing is separated. It makes empty maps encode like absent ones.
func (s Separated) IsZero() bool { return len(s.Services)+len(s.Volumes) == 0 }

// With returns the union of both, preferring the names of other. It modifies neither.
func (s Separated) With(other Separated) Separated {
	return Separated{mergeNames(s.Services, other.Services), mergeNames(s.Volumes, other.Volumes)}
}

func mergeNames(a, b map[string]string) map[string]string {
	if len(a)+len(b) == 0 {
		return nil
	}
	merged := map[string]string{}
	maps.Copy(merged, a)
	maps.Copy(merged, b)
	return merged
}

// SeparatedProject records the separated names of a project. It outlives the project's services,
// so that a file that is applied after a delete finds its volumes again.
type SeparatedProject struct {
	Project string    `json:"project"`
	Names   Separated `json:"names"`
}

// maxSeparatedProjects is the number of records above which those of projects without a service or
// a volume are dropped.
const maxSeparatedProjects = 256

// SeparatedNames returns the separated names of a project.
func (s *State) SeparatedNames(project string) Separated {
	if i, ok := findSeparated(s.Separated, project); ok {
		return s.Separated[i].Names
	}
	return Separated{}
}

func findSeparated(s []SeparatedProject, project string) (int, bool) {
	return slices.BinarySearchFunc(s, project, func(p SeparatedProject, project string) int { return cmp.Compare(p.Project, project) })
}

// recordSeparated adds the separated names of a spec to those of its project.
func (d *draft) recordSeparated(spec Spec) {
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

// checkSeparated validates the separated names of a spec.
func (s Spec) checkSeparated(check func(ok bool, key string, value any, want string)) {
	check(s.Separated.IsZero() || s.Project != "", "project", "", "separated names require a project: set project, or remove separated")
	checkNames := func(key string, names map[string]string) {
		for _, plain := range sortedKeys(names) {
			check(ValidName(plain) && ValidName(names[plain]) && plain != names[plain], key+"."+plain,
				fmt.Sprintf("%q", names[plain]),
				"a name in the file mapped to a different name in the cluster, such as db: shop-db")
		}
	}
	checkNames("separated.services", s.Separated.Services)
	checkNames("separated.volumes", s.Separated.Volumes)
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
