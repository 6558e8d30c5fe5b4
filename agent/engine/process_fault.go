package engine

import (
	"context"
	"syscall"
)

// Pause freezes a container's process group. It succeeds if the container is already paused.
func (p *Process) Pause(_ context.Context, id string) error {
	return p.signalGroup(id, syscall.SIGSTOP)
}

// Resume unfreezes a paused container. It succeeds if the container is already running.
func (p *Process) Resume(_ context.Context, id string) error {
	return p.signalGroup(id, syscall.SIGCONT)
}

// Crash kills a container without removing it, to simulate a crash. It succeeds if the container
// has already exited.
func (p *Process) Crash(_ context.Context, id string) error {
	return p.signalGroup(id, syscall.SIGKILL)
}

func (p *Process) signalGroup(id string, s syscall.Signal) error {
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
