package docker

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
)

// killedExitCode is the exit code after SIGKILL.
const killedExitCode = 128 + int(syscall.SIGKILL)

// Stop sends SIGTERM, then SIGKILL after grace (rounded up to seconds), and removes the container.
// It succeeds if the container does not exist.
func (d *Engine) Stop(ctx context.Context, id string, grace time.Duration) error {
	_, err := d.StopOrKill(ctx, id, grace)
	return err
}

// StopOrKill is Stop, and reports whether it came to SIGKILL.
func (d *Engine) StopOrKill(ctx context.Context, id string, grace time.Duration) (killed bool, err error) {
	killed, err = d.StopAndKeep(ctx, id, grace)
	if err != nil {
		return false, err
	}
	return killed, d.Kill(ctx, id)
}

// StopAndKeep is like StopOrKill, but does not remove the container.
func (d *Engine) StopAndKeep(ctx context.Context, id string, grace time.Duration) (killed bool, err error) {
	stopCtx, cancel := context.WithTimeout(ctx, grace+changeTimeout)
	defer cancel()
	if err := d.connect(stopCtx); err != nil {
		return false, err
	}

	began := time.Now()
	err = d.api().ContainerStop(stopCtx, id, container.StopOptions{Timeout: new(wholeSeconds(grace))})
	if err != nil && !errdefs.IsNotFound(err) {
		return false, fmt.Errorf("stop %.12s: %w", id, classify(err))
	}

	if time.Since(began) >= grace { // the engine may also just have been slow
		c, err := d.Inspect(ctx, id)
		killed = err == nil && c.ExitCode == killedExitCode
	}

	return killed, nil
}

// wholeSeconds rounds up.
func wholeSeconds(d time.Duration) int { return int((d + time.Second - 1) / time.Second) }
