package engine

import (
	"context"
	"time"
)

// CPUTime returns the CPU time that a container has used since it started. It reads the container's cgroup if that is
// visible from here, because autoscaling asks each second.
func (d *Docker) CPUTime(ctx context.Context, id string) (time.Duration, error) {
	if process, visible := d.findMainProcess(ctx, id); visible {
		if cpu, _, err := process.readUsage(ctx); err == nil {
			return cpu, nil
		}
	}

	if err := d.connect(ctx); err != nil {
		return 0, err
	}
	cpu, _, err := d.queryUsage(ctx, id)
	return cpu, err
}

// userTick is the unit of times in /proc. It is always 10 ms, regardless of the kernel's tick rate.
const userTick = 10 * time.Millisecond

// CPUTime returns the CPU time of a process and of its children that have exited.
func (p *Process) CPUTime(ctx context.Context, id string) (time.Duration, error) {
	read, err := p.OpenUsage(ctx, id)
	if err != nil {
		return 0, err
	}
	cpu, _, err := read(ctx)
	return cpu, err
}
