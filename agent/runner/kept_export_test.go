package runner

import (
	"context"
	"time"

	"orch/agent/api"
)

// KeepContainer keeps a container as an operation would.
func (r *Runner) KeepContainer(ctx context.Context, c Container, grace time.Duration, unlessOneIsKept bool) error {
	_, err := r.keep(ctx, c, keepOptions{reason: "it wrote files", grace: grace, unlessOneIsKept: unlessOneIsKept})
	return err
}

// ReconcileTasks handles a container as a pass would that has listed it.
func (r *Runner) ReconcileTasks(ctx context.Context, c Container) {
	r.reconcileTasks(ctx, []Container{c})
}

// CopyCommand is what the warning of a one-off container suggests.
func CopyCommand(service string, number int, p api.WrittenPath) string {
	return copyCommand(rowKey{service, number}, p)
}

// MaxKeptOneOffs is where a node refuses further one-off commands.
const MaxKeptOneOffs = maxKeptOneOffs
