package plan

import (
	"fmt"
	"maps"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// resolveEnvSet returns the variables that a service has once spec is applied: its own, and those that its project
// has kept for it.
func resolveEnvSet(v *fsm.State, spec appspec.Spec) map[string]appspec.SetVariable {
	var own map[string]appspec.SetVariable
	if old, _ := v.Service(spec.Name); !old.Removing {
		own = old.Spec.EnvSet
	}
	kept, returns := v.ReturningEnv(spec)
	if !returns {
		return own
	}
	variables := maps.Clone(kept.Variables)
	maps.Copy(variables, own)
	return variables
}

func keptEnvNote(v *fsm.State, spec appspec.Spec) string {
	kept, returns := v.ReturningEnv(spec)
	if !returns {
		return ""
	}
	return fmt.Sprintf("gets the variables that project %s has kept for it: %s",
		kept.Project, strings.Join(kept.Names(), ", "))
}
