package agent

import (
	"context"

	"orch/agent/control"
	"orch/fsm"
)

type healthCommandFunc = func(context.Context, fsm.Container, []string) (control.ExecResult, error)

// withSecrets makes run fill in the secrets that a health command refers to. It hides the service's
// secrets in the output, which becomes a reason in the state.
func withSecrets(run healthCommandFunc, view func() *fsm.State, unseal func(fsm.Spec) (fsm.Spec, error)) healthCommandFunc {
	return func(ctx context.Context, row fsm.Container, command []string) (control.ExecResult, error) {
		sv, ok := view().Service(row.Service)
		if !ok {
			return control.ExecResult{}, fsm.ErrNoSuchService
		}
		spec, err := unsealArguments(sv.SpecOf(row), unseal)
		if err != nil {
			return control.ExecResult{}, err
		}
		result, err := run(ctx, row, spec.ExpandSecrets(command))
		if result.Code == 0 && !result.Late {
			result.Output = "" // it is never shown, so a check that passes need not decrypt anything
		}
		result.Output = sv.RedactSecrets(result.Output, unseal)
		return result, err
	}
}

// unsealArguments returns a spec whose ExpandSecrets works.
func unsealArguments(spec fsm.Spec, unseal func(fsm.Spec) (fsm.Spec, error)) (fsm.Spec, error) {
	if len(spec.SecretArgs) == 0 {
		return spec, nil
	}
	return unseal(spec)
}
