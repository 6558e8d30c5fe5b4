package docker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/prometheus/procfs"

	"orch/agent/runner/engine"
)

// OpenUsage returns a reader for a running container. It reads the container's cgroup if that is
// visible from here, which costs much less than a query to the engine.
func (d *Engine) OpenUsage(ctx context.Context, id string) (engine.UsageReader, error) {
	if err := d.connect(ctx); err != nil {
		return nil, err
	}

	c, err := d.api().ContainerInspect(ctx, id)
	if err != nil {
		return nil, fmt.Errorf("inspect %.64s: %w", id, classify(err))
	}
	if c.State == nil || !c.State.Running {
		return nil, fmt.Errorf("%w: %.64s is not running", engine.ErrNotFound, id)
	}

	read := openCgroupUsage(c.State.Pid, c.ID)
	if _, _, err := read(ctx); err == nil {
		return read, nil
	}

	return func(ctx context.Context) (time.Duration, uint64, error) { return d.queryUsage(ctx, c.ID) }, nil
}

func (d *Engine) queryStats(ctx context.Context, id string) (stats container.StatsResponse, err error) {
	r, err := d.api().ContainerStatsOneShot(ctx, id)
	if err != nil {
		return stats, fmt.Errorf("get resource usage of %.64s: %w", id, classify(err))
	}
	defer r.Body.Close()
	if err := json.NewDecoder(r.Body).Decode(&stats); err != nil {
		return stats, fmt.Errorf("read resource usage of %.64s: %w", id, err)
	}
	return stats, nil
}

// AnonymousMemory returns the bytes of a container's anonymous and shared memory. Unlike the file cache,
// the kernel cannot drop it to stay within the limit.
func (d *Engine) AnonymousMemory(ctx context.Context, id string) (uint64, error) {
	if err := d.connect(ctx); err != nil {
		return 0, err
	}
	stats, err := d.queryStats(ctx, id)
	m := stats.MemoryStats.Stats
	// For cgroup v1 the engine does not report shared memory, but the lists of anonymous pages include it.
	return max(m["anon"]+m["shmem"], m["total_rss"], m["total_active_anon"]+m["total_inactive_anon"]), err
}

func (d *Engine) queryUsage(ctx context.Context, id string) (time.Duration, uint64, error) {
	stats, err := d.queryStats(ctx, id)
	if err != nil {
		return 0, 0, err
	}
	m := stats.MemoryStats
	cache := max(m.Stats["total_inactive_file"], m.Stats["inactive_file"])
	return time.Duration(stats.CPUStats.CPUUsage.TotalUsage), m.Usage - min(m.Usage, cache), nil
}

// openCgroupUsage returns a reader for the cgroup of a container's process. The reader fails if that is not visible.
func openCgroupUsage(pid int, id string) engine.UsageReader {
	var groups []procfs.Cgroup
	if proc, err := procfs.NewProc(pid); err == nil {
		groups, _ = proc.Cgroups()
	}
	return cgroupUsage(os.DirFS("/sys/fs/cgroup"), groups, id)
}

// cgroupUsage returns a reader for cgroup v1 or v2. Only a group that is named after the container
// counts, because the engine's process IDs may be those of another namespace or machine.
func cgroupUsage(root fs.FS, groups []procfs.Cgroup, id string) engine.UsageReader {
	var cpu, memory, cache cgroupValue
	var cpuUnit time.Duration
	for _, g := range groups {
		dir := path.Join(".", strings.Join(g.Controllers, ","), g.Path)
		switch {
		case !strings.Contains(path.Base(dir), id):
		case slices.Contains(g.Controllers, "cpuacct"):
			cpu, cpuUnit = cgroupValue{dir + "/cpuacct.usage", ""}, time.Nanosecond
		case slices.Contains(g.Controllers, "memory"):
			memory, cache = cgroupValue{dir + "/memory.usage_in_bytes", ""}, cgroupValue{dir + "/memory.stat", "total_inactive_file "}
		case g.HierarchyID == 0 && cpuUnit == 0:
			cpu, cpuUnit = cgroupValue{dir + "/cpu.stat", "usage_usec "}, time.Microsecond
			memory, cache = cgroupValue{dir + "/memory.current", ""}, cgroupValue{dir + "/memory.stat", "inactive_file "}
		}
	}

	return func(context.Context) (time.Duration, uint64, error) {
		used, cpuErr := cpu.read(root)
		total, memoryErr := memory.read(root)
		cached, cacheErr := cache.read(root)
		return time.Duration(used) * cpuUnit, total - min(total, cached), errors.Join(cpuErr, memoryErr, cacheErr)
	}
}

// cgroupValue is the number that follows a prefix at the start of a line.
type cgroupValue struct{ file, prefix string }

func (v cgroupValue) read(root fs.FS) (uint64, error) {
	data, err := fs.ReadFile(root, v.file)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(data)) {
		if number, ok := strings.CutPrefix(line, v.prefix); ok {
			return strconv.ParseUint(strings.TrimSpace(number), 10, 63)
		}
	}
	return 0, fmt.Errorf("%s has no line that starts with %q", v.file, v.prefix)
}

// CPUTime returns the CPU time that a container has used since it started. It reads the container's cgroup if that is
// visible from here, because autoscaling asks each second.
func (d *Engine) CPUTime(ctx context.Context, id string) (time.Duration, error) {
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
