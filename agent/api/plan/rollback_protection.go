package plan

import (
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
)

// keptProtectionsWarning says which protections a service keeps although a revision lacks them, or returns "".
func keptProtectionsWarning(v *fsm.State, sv fsm.Service, target fsm.Revision) string {
	keys := target.Spec.MissingProtections(sv.Spec)
	if !slices.Equal(target.Spec.SharedWith, sv.Spec.SharedWith) {
		keys = append(keys, "shared_with")
	}
	if len(keys) == 0 || v.AtLevel() < fsm.SafeDefaultsLevel {
		return ""
	}

	if slices.Contains(keys, "private") && !sv.Spec.Private {
		return fmt.Sprintf("the service becomes private and its ports close, because revision %d has protocol: tcp, "+
			"where basic_auth and deny.agents would not apply: apply a file to open them", target.Number)
	}
	return fmt.Sprintf("a rollback removes no protection, so these stay as they are until an apply changes them: %s",
		strings.Join(keys, ", "))
}

// unchangedProtectionsWarnings is keptProtectionsWarning for the services that a project's rollback leaves alone.
func unchangedProtectionsWarnings(v *fsm.State, to fsm.Deployment, returning []fsm.RollBack) (warnings []string) {
	for _, entry := range to.Services {
		sv, _ := v.Service(entry.Name)
		target, kept := findRevision(sv, entry.Revision)
		returns := slices.ContainsFunc(returning, func(b fsm.RollBack) bool { return b.Service == entry.Name })
		if !kept || returns {
			continue
		}

		if warning := keptProtectionsWarning(v, sv, target); warning != "" {
			warnings = append(warnings, fmt.Sprintf("service %s: %s", sv.Name, warning))
		}
	}
	return warnings
}

// latestProtectionsAdvice explains why a rollback finds nothing to undo after a deployment of only protections.
func latestProtectionsAdvice(v *fsm.State, h fsm.ProjectHistory) string {
	previous, _ := h.Deployment(h.Current().Number - 1) // without one, there is no advice
	return strings.Join(unchangedProtectionsWarnings(v, previous, nil), "; ")
}
