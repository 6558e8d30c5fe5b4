package exec

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/agent/control"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/agent/runner/engine/docker"
	"orch/fsm"
	"orch/fsm/appspec"
)

// healthCommandFunc runs the command of a health or readiness check in a container.
type healthCommandFunc = func(context.Context, fsm.Container, []string) (control.ExecResult, error)

// HealthCommandRunner returns the function that runs those commands on this node.
func (e *Service) HealthCommandRunner(unseal func(appspec.Spec) (appspec.Spec, error)) healthCommandFunc {
	return withSecrets(e.runUnlessFrozen, e.Views.Store.View, unseal)
}

// runUnlessFrozen makes a check wait for a freeze to end. A failure that overlaps with a freeze becomes
// an error, which says nothing about the container.
func (e *Service) runUnlessFrozen(ctx context.Context, row fsm.Container, command []string) (control.ExecResult, error) {
	name, began := runner.Name(e.Identity.ClusterID(), row), time.Now()
	if err := e.Runner.AwaitThaw(ctx, name); err != nil {
		return control.ExecResult{}, err
	}
	result, err := e.runHealthCommand(ctx, name, command)
	hasFailed := result.Code != 0 || result.TimedOut
	if hasFailed && e.Runner.FrozenSince(name, began) {
		return control.ExecResult{}, fmt.Errorf("container %s was paused for a copy of its volumes", name)
	}
	if d, ok := e.Engine.(*docker.Engine); ok && hasFailed && d.CopiedSince(name, began) {
		return control.ExecResult{}, fmt.Errorf("container %s was locked for 'orchctl cp'", name)
	}
	return result, err
}

// runHealthCommand runs the image's HEALTHCHECK if there is no command.
func (e *Service) runHealthCommand(ctx context.Context, name string, command []string) (control.ExecResult, error) {
	if d, ok := e.Engine.(*docker.Engine); ok && len(command) == 0 {
		var err error
		if command, err = d.HealthCommand(ctx, name); err != nil {
			return control.ExecResult{}, err
		}
	}
	if len(command) == 0 {
		return control.ExecResult{}, control.ErrNoHealthCommand
	}
	result, err := e.Engine.Exec(ctx, name, command)
	if err != nil && !errors.Is(err, engine.ErrUnavailable) && !errors.Is(err, engine.ErrNotFound) {
		result, err = engine.ExecResult{Code: 1, Output: err.Error()}, nil // the container is paused or exiting
	}
	return control.ExecResult(result), err
}

// withSecrets makes run fill in the secrets that a health command refers to. It hides the service's
// secrets in the output, which becomes a reason in the state.
func withSecrets(run healthCommandFunc, view func() *fsm.State, unseal func(appspec.Spec) (appspec.Spec, error)) healthCommandFunc {
	return func(ctx context.Context, row fsm.Container, command []string) (control.ExecResult, error) {
		sv, ok := view().Service(row.Service)
		if !ok {
			return control.ExecResult{}, fsm.ErrNoSuchService
		}
		spec, err := UnsealArguments(specOfCheck(sv, row, command), unseal)
		if err != nil {
			return control.ExecResult{}, err
		}
		result, err := run(ctx, row, spec.ExpandSecrets(command))
		if result.Code == 0 && !result.TimedOut {
			result.Output = "" // it is never shown, so a check that passes need not decrypt anything
		}
		result.Output = sv.RedactSecrets(result.Output, unseal)
		return result, err
	}
}

// specOfCheck returns the spec that has the secrets of a command. A readiness check that stays in force
// during a trial may need one that the newest revision has dropped.
func specOfCheck(sv fsm.Service, row fsm.Container, command []string) appspec.Spec {
	for _, r := range slices.Backward(sv.Revisions) {
		isOwner := r.Spec.Ready != nil && slices.Equal(r.Spec.Ready.Command, command)
		if isOwner && sv.RevisionOf(row).AwaitsReadyTrial() {
			return r.Spec
		}
	}
	return sv.SpecOf(row)
}

// UnsealArguments returns a spec whose ExpandSecrets works.
func UnsealArguments(spec appspec.Spec, unseal func(appspec.Spec) (appspec.Spec, error)) (appspec.Spec, error) {
	if len(spec.SecretArgs) == 0 {
		return spec, nil
	}
	return unseal(spec)
}
