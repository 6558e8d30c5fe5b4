package process

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/procfs"

	"orch/agent/runner/engine"
)

// userTick is the unit of times in /proc. It is always 10 ms, regardless of the kernel's tick rate.
const userTick = 10 * time.Millisecond

// OpenUsage returns a reader for a process. Children that still run are not included.
func (p *Engine) OpenUsage(_ context.Context, id string) (engine.UsageReader, error) {
	c, err := p.find(id)
	if err != nil {
		return nil, err
	}

	return func(context.Context) (time.Duration, uint64, error) {
		process, running := p.runningProcess(c)
		if !running {
			return 0, 0, fmt.Errorf("%w: %.64s is not running", engine.ErrNotFound, id)
		}

		proc, err := procfs.NewProc(process.Pid)
		if err != nil {
			return 0, 0, fmt.Errorf("%w: %w", engine.ErrNotFound, err)
		}

		s, err := proc.Stat()
		if err != nil {
			return 0, 0, fmt.Errorf("%w: %w", engine.ErrNotFound, err)
		}
		ticks := time.Duration(s.UTime+s.STime) + time.Duration(s.CUTime+s.CSTime)
		return ticks * userTick, uint64(s.ResidentMemory()), nil
	}, nil
}

// CPUTime returns the CPU time of a process and of its children that have exited.
func (p *Engine) CPUTime(ctx context.Context, id string) (time.Duration, error) {
	read, err := p.OpenUsage(ctx, id)
	if err != nil {
		return 0, err
	}
	cpu, _, err := read(ctx)
	return cpu, err
}

// AnonymousMemory returns 0, because a process has no memory limit to reach.
func (p *Engine) AnonymousMemory(context.Context, string) (uint64, error) { return 0, nil }
