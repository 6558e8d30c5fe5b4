package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/fsm"
)

// decryptKeptEnv is decryptSecrets for the variables of absent services.
func decryptKeptEnv(from *fsm.State, key []byte) ([]fsm.KeptEnv, error) {
	list := slices.Clone(from.KeptEnv)
	for i, k := range list {
		opened, err := k.Spec().MapSecrets(func(_, name, value string) (string, error) {
			return pki.OpenEnv(key, k.Service, name, value)
		})
		if err != nil {
			return nil, fmt.Errorf("--cluster-key: the variables of %s: %w: is it the key of cluster %s?",
				k.Service, err, from.ClusterID)
		}
		list[i].Variables = opened.EnvSet
	}
	return list, nil
}

// planKeptEnv prints and returns the variables of absent services that the restore adds.
func (a Commands) planKeptEnv(from, to *fsm.State) (list []fsm.KeptEnv) {
	for _, saved := range from.KeptEnv {
		missing, err := to.MissingKeptEnv(saved)
		if to.AtLevel() < fsm.IntegrityLevel {
			err = errors.New("run 'orchctl upgrade --finish' first")
		}
		what := fmt.Sprintf("the variables that project %s kept for service %s (%s)",
			saved.Project, saved.NameInFile, strings.Join(missing.Names(), ", "))
		switch {
		case len(missing.Variables) == 0:
		case err != nil:
			fmt.Fprintf(a.Stderr, "warning: %s are not restored: %v\n", what, err)
		default:
			fmt.Fprintf(a.Stderr, "note: %s are restored too\n", what)
			list = append(list, missing)
		}
	}
	return list
}

// warnOfReplacedVariables names the variables that do not keep their present values.
func (a Commands) warnOfReplacedVariables(from, to *fsm.State, plan []restoreStep) {
	for _, step := range plan {
		saved, _ := from.Service(step.Service)
		kept, _ := to.ReturningEnv(saved.Spec)
		replaced := map[string]bool{}
		for name, v := range kept.Variables { // the others reach the service
			if restored, has := saved.Spec.EnvSet[name]; has && restored.Value != v.Value {
				replaced[name] = true
			}
		}

		current, _ := to.Service(step.Service)
		for name, v := range current.Spec.EnvSet {
			if !current.Removing && saved.Spec.EnvSet[name].Value != v.Value {
				replaced[name] = true
			}
		}
		if len(replaced) > 0 && step.Do != "nothing" {
			fmt.Fprintf(a.Stderr, "warning: service %s gets the variables of the snapshot, in place of its present %s\n",
				step.Service, strings.Join(slices.Sorted(maps.Keys(replaced)), ", "))
		}
	}
}

func restoreKeptEnv(ctx context.Context, c *api.Client, list []fsm.KeptEnv) (errs error) {
	for _, k := range list {
		if err := c.RestoreKeptEnv(ctx, k); err != nil {
			errs = errors.Join(errs, fmt.Errorf("the variables of service %s: %w", k.Service, err))
		}
	}
	return errs
}
