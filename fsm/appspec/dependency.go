package appspec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The conditions in Spec.DependsOn. They apply to the newest revision of the dependency. One that
// has completed meets all of them.
const (
	ConditionStarted   = "started"   // a container has been started, whether or not it is healthy
	ConditionHealthy   = "healthy"   // its containers pass their health check
	ConditionCompleted = "completed" // its containers have exited with code 0
)

const maxDependencies = 64

// checkDependsOn validates the dependencies of a spec, as far as that needs no other service.
func (s Spec) checkDependsOn(check func(ok bool, key string, value any, want string)) {
	check(len(s.DependsOn) <= maxDependencies, "depends_on", len(s.DependsOn), fmt.Sprintf("at most %d services", maxDependencies))
	for _, name := range sortedKeys(s.DependsOn) {
		key := "depends_on." + name
		condition, _ := s.DependencyOn(name)
		check(ValidName(name), key, strconv.Quote(name), "the name of a service")
		check(name != s.Name, key, "", "a service cannot depend on itself: remove the entry")
		check(slices.Contains([]string{ConditionStarted, ConditionHealthy, ConditionCompleted}, condition), key,
			strconv.Quote(s.DependsOn[name]), `"started", "healthy" or "completed"; add ":optional" to start even if it fails`)
	}
}

// OptionalSuffix follows a condition in Spec.DependsOn if the wait also ends when the dependency has
// failed.
const OptionalSuffix = ":optional"

// DependencyOn returns the condition of one of the dependencies, without OptionalSuffix.
func (s Spec) DependencyOn(name string) (condition string, optional bool) {
	return strings.CutSuffix(s.DependsOn[name], OptionalSuffix)
}
