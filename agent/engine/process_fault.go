package engine

import (
	"context"
	"syscall"
)

// Pause freezes a container with all that it has started; one that is frozen is success.
func (p *Process) Pause(_ context.Context, id string) error { return p.signalGroup(id, syscall.SIGSTOP) }

// Resume lets a container go on that Pause has frozen; one that runs is success.
func (p *Process) Resume(_ context.Context, id string) error { return p.signalGroup(id, syscall.SIGCONT) }

// Crash ends a container as a fault of its own would, and leaves it there; one that has ended is
// success.
func (p *Process) Crash(_ context.Context, id string) error { return p.signalGroup(id, syscall.SIGKILL) }

func (p *Process) signalGroup(id string, s syscall.Signal) error {
	c, err := p.find(id)
	if err != nil {
		return err
	}
	if proc, runs := p.runningProcess(c); runs {
		_ = syscall.Kill(-proc.Pid, s) // its group; it may have ended just now
	}
	p.refreshState(c)
	return nil
}
