package plan

import (
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// PlanStaleAlias is a name that containers may have in /etc/hosts for another service. That file is
// written when a container is created, and takes precedence over DNS.
type PlanStaleAlias struct {
	Alias string `json:"alias"`
	// Previous is the service that the name has meant so far.
	Previous string `json:"previous"`
	// Services must be restarted to resolve the alias.
	Services []string `json:"services"`
}

// planStaleAliases lists the aliases that spec adds and that running containers of its project know
// as a name of another service.
func planStaleAliases(v *fsm.State, spec appspec.Spec) (out []PlanStaleAlias) {
	old, _ := v.Service(spec.Name)
	for _, alias := range spec.Aliases {
		if slices.Contains(old.Spec.Aliases, alias) {
			continue
		}

		stale := PlanStaleAlias{Alias: alias, Previous: previousAliasOwner(v, spec, alias)}
		moved := stale.Previous != ""
		if _, isService := v.Service(alias); !moved && isService && alias != spec.Name {
			stale.Previous = alias
		}

		for _, sv := range v.Services {
			knowsName := moved || (stale.Previous != "" && !sv.Spec.ResolvesOtherProjectsByDNS())
			if knowsName && sv.Spec.Project == spec.Project && !sv.Removing && len(v.Rows(sv.Name)) > 0 {
				stale.Services = append(stale.Services, sv.Name)
			}
		}
		if len(stale.Services) > 0 {
			out = append(out, stale)
		}
	}

	return out
}

// previousAliasOwner returns another service of the project that had an alias in an earlier
// revision, or "".
func previousAliasOwner(v *fsm.State, spec appspec.Spec, alias string) string {
	for _, sv := range v.Services {
		hadAlias := func(r fsm.Revision) bool {
			return r.Spec.Project == spec.Project && slices.Contains(r.Spec.Aliases, alias)
		}
		if sv.Name != spec.Name && slices.ContainsFunc(sv.Revisions, hadAlias) {
			return sv.Name
		}
	}
	return ""
}
