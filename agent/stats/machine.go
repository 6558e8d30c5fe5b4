package stats

import (
	"errors"
	"syscall"

	"github.com/prometheus/procfs"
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
	var disk syscall.Statfs_t
	if err := errors.Join(statErr, memoryErr, syscall.Statfs(m.dir, &disk)); err != nil {
		return used, capacity, err
	}
	if memory.MemTotalBytes == nil || memory.MemAvailableBytes == nil {
		return used, capacity, errors.New("meminfo lacks MemTotal or MemAvailable")
	}
	// As in df's percentage, blocks that are reserved for root are not part of the capacity.
	blocks, blockSize := disk.Blocks-disk.Bfree, float32(disk.Bsize)
	capacity = Usage{float32(len(stat.CPU)), float32(*memory.MemTotalBytes), float32(blocks+disk.Bavail) * blockSize}

	c := stat.CPUTotal
	busy, idle := c.User+c.Nice+c.System+c.IRQ+c.SoftIRQ+c.Steal, c.Idle+c.Iowait
	if worked, rested := max(0, busy-m.busy), max(0, idle-m.idle); m.busy > 0 && worked+rested > 0 {
		used = Usage{
			CPU:    capacity.CPU * float32(worked/(worked+rested)),
			Memory: capacity.Memory - float32(*memory.MemAvailableBytes),
			Disk:   float32(blocks) * blockSize,
		}
	}
	m.busy, m.idle = busy, idle
	return used, capacity, nil
}
