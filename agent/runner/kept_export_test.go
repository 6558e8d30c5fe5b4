package runner

import (
	"context"
	"time"
)

// KeepContainer keeps a container as an operation would.
func (r *Runner) KeepContainer(ctx context.Context, c Container, grace time.Duration, unlessOneIsKept bool) error {
	_, err := r.keep(ctx, c, keepOptions{reason: "it wrote files", grace: grace, unlessOneIsKept: unlessOneIsKept})
	return err
}
