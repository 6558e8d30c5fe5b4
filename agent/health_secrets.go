package agent

import (
	"context"

	"orch/agent/control"
	"orch/fsm"
)

type healthCommandFunc = func(context.Context, fsm.Container, []string) (control.ExecResult, error)

// withSecrets makes run fill in the secrets that a health command refers to. It hides them in the
// output, which becomes a reason in the state.
func withSecrets(run healthCommandFunc, view func() *fsm.State, unseal func(fsm.Spec) (fsm.Spec, error)) healthCommandFunc {
	return func(ctx context.Context, row fsm.Container, command []string) (control.ExecResult, error) {
		sv, ok := view().Service(row.Service)
		if !ok {
			return control.ExecResult{}, fsm.ErrNoSuchService
		}
		spec := sv.SpecOf(row)
		if len(spec.SecretArgs) == 0 {
			return run(ctx, row, command)
		}
		spec, err := unseal(spec)
		if err != nil {
			return control.ExecResult{}, err
		}
		result, err := run(ctx, row, spec.ExpandSecrets(command))
		result.Output = spec.RedactSecrets(result.Output)
		return result, err
	}
}
