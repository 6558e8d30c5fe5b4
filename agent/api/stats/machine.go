package stats

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/prometheus/procfs"

	"orch/agent/lib/disk"
)

// machineMeter measures the whole machine, and the file system of a directory.
type machineMeter struct {
	proc, dir  string
	busy, idle float64 // CPU seconds at the previous measurement
}

// measure returns no usage on its first call, because CPU use is a difference.
func (m *machineMeter) measure() (used, capacity Usage, err error) {
	proc, err := procfs.NewFS(m.proc)
	if err != nil {
		return used, capacity, err
	}
	stat, statErr := proc.Stat()
	memory, memoryErr := proc.Meminfo()
	fs, diskErr := disk.Stat(m.dir)
	if err := errors.Join(statErr, memoryErr, diskErr); err != nil {
		return used, capacity, err
	}
	if memory.MemTotalBytes == nil || memory.MemAvailableBytes == nil {
		return used, capacity, errors.New("meminfo lacks MemTotal or MemAvailable")
	}
	// As in df's percentage, blocks that are reserved for root are not part of the capacity.
	diskSize := float32(float64(fs.Used) + float64(fs.Available))
	capacity = Usage{float32(len(stat.CPU)), float32(*memory.MemTotalBytes), diskSize}

	c := stat.CPUTotal
	busy, idle := c.User+c.Nice+c.System+c.IRQ+c.SoftIRQ+c.Steal, c.Idle+c.Iowait
	if worked, rested := max(0, busy-m.busy), max(0, idle-m.idle); m.busy > 0 && worked+rested > 0 {
		available := *memory.MemAvailableBytes + m.reclaimableARC()
		used = Usage{
			CPU:    capacity.CPU * float32(worked/(worked+rested)),
			Memory: max(1, capacity.Memory-float32(available)), // zero would mean "not measured",
			Disk:   float32(fs.Used),
		}
	}
	m.busy, m.idle = busy, idle
	return used, capacity, nil
}

// reclaimableARC returns the bytes that the cache of ZFS gives up when programs need them. MemAvailable omits them,
// unlike the page cache.
func (m *machineMeter) reclaimableARC() uint64 {
	file := filepath.Join(m.proc, "spl/kstat/zfs/arcstats")
	text, err := os.ReadFile(file)
	if err != nil {
		return 0
	}

	// In an LXC container, lxcfs replaces meminfo with the container's figures, but the cache is the host's.
	if !isOnSameFileSystem(file, filepath.Join(m.proc, "meminfo")) {
		return 0
	}

	values := map[string]uint64{}
	for line := range strings.Lines(string(text)) {
		var name, dataType string
		var value uint64
		if _, err := fmt.Sscan(line, &name, &dataType, &value); err == nil {
			values[name] = value
		}
	}

	return values["size"] - min(values["size"], values["c_min"])
}

func isOnSameFileSystem(a, b string) bool {
	var statA, statB syscall.Stat_t
	return syscall.Stat(a, &statA) == nil && syscall.Stat(b, &statB) == nil && statA.Dev == statB.Dev
}
