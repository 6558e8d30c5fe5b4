package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/docker/docker/api/types/container"
)

// CPUTime returns the CPU time that a container has used since it started.
func (d *Docker) CPUTime(ctx context.Context, id string) (time.Duration, error) {
	if err := d.connect(ctx); err != nil {
		return 0, err
	}
	r, err := d.api().ContainerStatsOneShot(ctx, id)
	if err != nil {
		return 0, fmt.Errorf("get CPU usage of %.64s: %w", id, classify(err))
	}
	defer r.Body.Close()
	var stats container.StatsResponse
	if err := json.NewDecoder(r.Body).Decode(&stats); err != nil {
		return 0, fmt.Errorf("read CPU usage of %.64s: %w", id, err)
	}
	return time.Duration(stats.CPUStats.CPUUsage.TotalUsage), nil
}

// userTick is the unit of times in /proc. It is always 10 ms, regardless of the kernel's tick rate.
const userTick = 10 * time.Millisecond

// CPUTime returns the CPU time of a process and of its children that have exited.
func (p *Process) CPUTime(_ context.Context, id string) (time.Duration, error) {
	c, err := p.find(id)
	if err != nil {
		return 0, err
	}
	proc, running := p.runningProcess(c)
	if !running {
		return 0, fmt.Errorf("%w: %.64s is not running", ErrNotFound, id)
	}
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", proc.Pid))
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrNotFound, err)
	}
	fields := bytes.Fields(data[bytes.LastIndexByte(data, ')')+1:]) // starting at field 3
	var ticks uint64
	for _, field := range fields[11:15] { // utime, stime, cutime, cstime
		n, err := strconv.ParseUint(string(field), 10, 63)
		if err != nil {
			return 0, fmt.Errorf("read CPU usage of %.64s: %w", id, err)
		}
		ticks += n
	}
	return time.Duration(ticks) * userTick, nil
}
