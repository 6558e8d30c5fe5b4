package apply

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// orderByDependencies returns specs with dependencies first, and otherwise in their order. A service
// that was applied before its dependency would see that service's previous revision, and not wait.
func orderByDependencies(specs []appspec.Spec) (ordered []appspec.Spec, err error) {
	done := make([]bool, len(specs))
	var visit func(i int, path []string) error
	visit = func(i int, path []string) error {
		if done[i] {
			return nil
		}

		spec := specs[i]
		if first := slices.Index(path, spec.Name); first >= 0 {
			return fmt.Errorf("service %s: depends_on: dependency cycle %s -> %[1]s: remove one of these dependencies",
				spec.Name, strings.Join(path[first:], " -> "))
		}

		for _, name := range slices.Sorted(maps.Keys(spec.DependsOn)) {
			if j := slices.IndexFunc(specs, func(s appspec.Spec) bool { return s.Name == name }); j >= 0 {
				if err := visit(j, append(path, spec.Name)); err != nil {
					return err
				}
			}
		}

		done[i], ordered = true, append(ordered, spec)
		return nil
	}

	for i := range specs {
		if err := visit(i, nil); err != nil {
			return nil, err
		}
	}

	return ordered, nil
}

// renameDependencies returns dependsOn with the names that separated services have in the cluster.
func renameDependencies(dependsOn, separated map[string]string) map[string]string {
	if len(dependsOn) == 0 {
		return dependsOn
	}
	renamed := map[string]string{}
	for name, condition := range dependsOn {
		renamed[cmp.Or(separated[name], name)] = condition
	}
	return renamed
}
