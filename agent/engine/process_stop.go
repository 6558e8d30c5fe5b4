package engine

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"time"
)

// Limits of ending a process.
const (
	// exitPollInterval is the wait between looks at an adopted process that is to end.
	exitPollInterval = 5 * time.Millisecond
	// killTimeout bounds the wait for a killed process: only one that hangs in the
	// kernel (a dead disk) takes longer.
	killTimeout = 10 * time.Second
)

// Kill ends a container at once, paused or not, and removes it; one that is gone
// is success.
func (p *Process) Kill(ctx context.Context, id string) error {
	c, err := p.find(id)
	if err != nil {
		return nil
	}
	return p.kill(ctx, c)
}

func (p *Process) kill(ctx context.Context, c *childProcess) error {
	if proc, runs := p.runningProcess(c); runs {
		proc.killGroup()
		if !p.waitForExit(ctx, c, killTimeout) {
			return fmt.Errorf("kill %s: process %d does not end", c.Name, proc.Pid)
		}
	}
	p.removeChild(c)
	return nil
}

// Stop sends SIGTERM, after grace SIGKILL, and removes the container; one that is
// gone is success.
func (p *Process) Stop(ctx context.Context, id string, grace time.Duration) error {
	c, err := p.find(id)
	if err != nil {
		return nil
	}
	if proc, runs := p.runningProcess(c); runs {
		proc.signal(syscall.SIGTERM)
		proc.signal(syscall.SIGCONT) // a paused one hears nothing else
		p.waitForExit(ctx, c, grace)
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("stop %s: %w", c.Name, context.Cause(ctx))
	}
	return p.kill(ctx, c)
}

// runningProcess gives the process of a container that has one.
func (p *Process) runningProcess(c *childProcess) (processIdentity, bool) {
	p.refreshState(c)
	p.mu.Lock()
	defer p.mu.Unlock()
	return c.Process, c.State == stateRunning
}

// waitForExit waits for a container's end.
func (p *Process) waitForExit(ctx context.Context, c *childProcess, limit time.Duration) bool {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	tick := time.NewTicker(exitPollInterval)
	defer tick.Stop()
	for {
		select {
		case <-c.done:
			return true
		case <-ctx.Done():
			return false
		case <-timer.C:
			return false
		case <-tick.C:
			p.refreshState(c)
		}
	}
}

// removeChild removes what is left of a container.
func (p *Process) removeChild(c *childProcess) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, ok := p.children[c.ID]; !ok {
		return // somebody else did
	}
	delete(p.children, c.ID)
	// The record goes last: while it is there, its files have an owner.
	for _, path := range append(logFiles(c.logPath(p.cfg.Dir), c.LogMaxFiles), c.path(p.cfg.Dir)) {
		_ = os.Remove(path)
	}
	p.hub.publish(c.event("destroy"))
}
