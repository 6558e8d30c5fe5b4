package process

import (
	"context"
	"fmt"
	"os"
	"syscall"
	"time"

	"orch/agent/runner/engine"
)

// Limits of stopping a process.
const (
	// exitPollInterval is the time between checks of an adopted process that is being stopped.
	exitPollInterval = 5 * time.Millisecond
	// killTimeout limits the wait for a killed process. Only one that is stuck in the kernel, for
	// example on a dead disk, takes longer.
	killTimeout = 10 * time.Second
)

// Kill kills and removes a container, even if it is paused. It succeeds if the container does not
// exist.
func (p *Engine) Kill(ctx context.Context, id string) error {
	c, err := p.find(id)
	if err != nil {
		return nil
	}
	return p.kill(ctx, c)
}

func (p *Engine) kill(ctx context.Context, c *childProcess) error {
	if proc, running := p.runningProcess(c); running {
		proc.killGroup()
		if !p.waitForExit(ctx, c, killTimeout) {
			return fmt.Errorf("kill %s: process %d did not exit", c.Name, proc.Pid)
		}
	}
	if p.beforeRemoval != nil {
		p.beforeRemoval(ctx, engine.Container{ID: c.ID, Name: c.Name, Labels: c.Labels, Created: c.Created})
	}
	p.removeChild(c)
	return nil
}

// Stop sends SIGTERM, then SIGKILL after grace, and removes the container. It succeeds if the
// container does not exist.
func (p *Engine) Stop(ctx context.Context, id string, grace time.Duration) error {
	_, err := p.StopOrKill(ctx, id, grace)
	return err
}

// StopOrKill is Stop, and reports whether it came to SIGKILL.
func (p *Engine) StopOrKill(ctx context.Context, id string, grace time.Duration) (killed bool, err error) {
	c, err := p.find(id)
	if err != nil {
		return false, nil
	}

	if proc, running := p.runningProcess(c); running {
		proc.signal(syscall.SIGTERM)
		proc.signal(syscall.SIGCONT) // a paused process cannot handle SIGTERM
		killed = !p.waitForExit(ctx, c, grace)
	}
	if err := ctx.Err(); err != nil {
		return false, fmt.Errorf("stop %s: %w", c.Name, context.Cause(ctx))
	}

	return killed, p.kill(ctx, c)
}

// runningProcess returns a container's process and whether it is running.
func (p *Engine) runningProcess(c *childProcess) (processIdentity, bool) {
	p.refreshState(c)
	p.mu.Lock()
	defer p.mu.Unlock()
	return c.Process, c.State == engine.StateRunning
}

// waitForExit reports whether a container exits within limit.
func (p *Engine) waitForExit(ctx context.Context, c *childProcess, limit time.Duration) bool {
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

// removeChild removes a container's record and logs.
func (p *Engine) removeChild(c *childProcess) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, ok := p.children[c.ID]; !ok {
		return // already removed
	}
	delete(p.children, c.ID)
	// Remove the record last, so that no log file is left without one.
	for _, path := range append(logFiles(c.logPath(p.cfg.Dir), c.LogMaxFiles), c.path(p.cfg.Dir)) {
		_ = os.Remove(path)
	}
	p.hub.publish(c.event("destroy"))
}
