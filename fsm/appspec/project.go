package appspec

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"unicode/utf8"

	"orch/fsm/lazyregexp"
)

var projectRE = lazyregexp.New(`^[a-z0-9][a-z0-9_-]{0,62}$`)

// ValidProjectName reports whether a project may have the name.
func ValidProjectName(name string) bool { return projectRE.MatchString(name) }

// MaxProjectLength limits the name of a project.
const MaxProjectLength = 63

// ExpectedProjectName describes a valid name of a project.
const ExpectedProjectName = "a name of lower-case letters, digits, dashes and underscores, such as shop"

// ExpectedOfProject says what an invalid name of a project lacks.
func ExpectedOfProject(name string) string {
	if length := utf8.RuneCountInString(name); length > MaxProjectLength {
		return fmt.Sprintf("a name of at most %d characters; this one has %d", MaxProjectLength, length)
	}
	return ExpectedProjectName
}

const maxSharedWith = 100

func (s Spec) checkSharedWith(check func(ok bool, key string, value any, want string)) {
	check(len(s.SharedWith) <= maxSharedWith, "shared_with", len(s.SharedWith), fmt.Sprintf("at most %d entries", maxSharedWith))
	for i, project := range s.SharedWith[:min(len(s.SharedWith), maxSharedWith)] {
		check(ValidProjectName(strings.TrimPrefix(project, PreviewsPrefix)), fmt.Sprintf("shared_with[%d]", i), strconv.Quote(project),
			"the exact name of a project, such as shop-staging, or previews:shop-staging for its previews")
	}
}

// NameInFile returns the name that a service has in its project's file.
func (s Spec) NameInFile() string {
	for _, plain := range sortedKeys(s.Separated.Services) {
		if s.Separated.Services[plain] == s.Name {
			return plain
		}
	}
	return s.Name
}

// PreviewsPrefix, followed by a project's name, stands for all its previews in shared_with and in
// a fsm.UserScope.
const PreviewsPrefix = "previews:"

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
