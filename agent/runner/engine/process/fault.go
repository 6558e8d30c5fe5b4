package process

import (
	"context"
	"fmt"
	"syscall"

	"orch/agent/lib/backoff"
)

// Pause freezes a container's process group. It succeeds if the container is already paused.
func (p *Engine) Pause(ctx context.Context, id string) error {
	c, err := p.find(id)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, killTimeout)
	defer cancel()

	for { // a thread stops only when its system call has ended
		if err := p.signalGroup(id, syscall.SIGSTOP); err != nil {
			return err
		}
		if proc, running := p.runningProcess(c); !running || proc.isGroupStopped() {
			p.refreshState(c)
			return nil
		}
		if !backoff.Sleep(ctx, exitPollInterval) {
			return fmt.Errorf("pause %s: %w", c.Name, context.Cause(ctx))
		}
	}
}

// Resume unfreezes a paused container. It succeeds if the container is already running.
func (p *Engine) Resume(_ context.Context, id string) error {
	return p.signalGroup(id, syscall.SIGCONT)
}

// Crash kills a container without removing it, to simulate a crash. It succeeds if the container
// has already exited.
func (p *Engine) Crash(_ context.Context, id string) error {
	return p.signalGroup(id, syscall.SIGKILL)
}

func (p *Engine) signalGroup(id string, s syscall.Signal) error {
	c, err := p.find(id)
	if err != nil {
		return err
	}
	if proc, running := p.runningProcess(c); running {
		_ = syscall.Kill(-proc.Pid, s) // the whole group; it may have just exited
	}
	p.refreshState(c)
	return nil
}
