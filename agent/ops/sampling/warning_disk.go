package sampling

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/docker/go-units"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/agent/lib/disk"
	"orch/agent/storage/volumecopy"
	"orch/fsm/appspec"
)

const (
	diskCheckInterval = 5 * time.Minute
	// A disk is reported if it is over diskWarningShare full, and would fill within diskFullWithin at the
	// rate of the last diskRateWindow.
	diskWarningShare = 0.7
	diskFullWithin   = 24 * time.Hour
	diskRateWindow   = 6 * time.Hour
	// volumeSizeInterval is how often the volumes are measured, which reads all their directories.
	volumeSizeInterval = time.Hour
	// maxNamedVolumes keeps a warning within the length of a notification.
	maxNamedVolumes = 3
	// unknownSize is that of a volume which could not be measured.
	unknownSize = -1
)

// DiskChecker warns of a disk that is filling up: that of the data directory, or of the volumes.
type DiskChecker struct {
	Self, DataDir, VolumeDir string
	// File keeps the measurements over a restart.
	File string

	warningList
	history  []diskMeasurement                   // oldest first
	readDisk func(dir string) (diskUsage, error) // replaced in tests
}

type diskMeasurement struct {
	At      time.Time        `json:"at"`
	Used    map[string]int64 `json:"used"`             // by directory
	Inodes  map[string]int64 `json:"inodes,omitzero"`  // those in use, by directory
	Volumes map[string]int64 `json:"volumes,omitzero"` // nil if they were not measured
}

type diskUsage struct {
	device     uint64
	used, free int64
	inodes     disk.Inodes
}

// readDiskUsage leaves out the blocks that are reserved for root, as df's percentage does.
func readDiskUsage(dir string) (diskUsage, error) {
	var file syscall.Stat_t
	if err := syscall.Stat(dir, &file); err != nil {
		return diskUsage{}, err
	}
	fs, err := disk.Stat(dir)
	return diskUsage{device: uint64(file.Dev), used: fs.Used, free: fs.Available, inodes: disk.ReadInodes(dir)}, err
}

// Run checks until ctx is done. It does not wait for a check, which a shared directory may block for good.
func (c *DiskChecker) Run(ctx context.Context) error {
	go c.checkRepeatedly(ctx)
	<-ctx.Done()
	return nil
}

func (c *DiskChecker) checkRepeatedly(ctx context.Context) {
	if c.readDisk == nil {
		c.readDisk = readDiskUsage
	}
	c.history = loadJSON[[]diskMeasurement](c.File)
	for wait := time.Duration(0); backoff.Sleep(ctx, wait); wait = diskCheckInterval {
		c.set(c.check(ctx))
		if ctx.Err() == nil { // otherwise the directory may belong to the next process
			saveJSON(c.File, c.history)
		}
	}
}

func (c *DiskChecker) check(ctx context.Context) (warnings []api.ResourceWarning) {
	now := diskMeasurement{At: time.Now(), Used: map[string]int64{}, Inodes: map[string]int64{}}
	c.history = slices.DeleteFunc(c.history, func(m diskMeasurement) bool {
		return now.At.Sub(m.At) > diskRateWindow || m.At.After(now.At)
	})

	dataDisk, _ := c.readDisk(c.DataDir) // a disk that cannot be read is reported by those who use it
	volumeDisk, err := c.readDisk(c.VolumeDir)
	disks := map[string]diskUsage{c.DataDir: dataDisk}
	if err == nil && volumeDisk.device != dataDisk.device {
		disks[c.VolumeDir] = volumeDisk
	}

	var filling []string
	for _, dir := range slices.Sorted(maps.Keys(disks)) {
		d := disks[dir]
		now.Used[dir] = d.used
		now.Inodes[dir] = d.inodes.Total - d.inodes.Free
		if float64(d.used) > diskWarningShare*float64(d.used+d.free) && c.timeLeft(dir, d) <= diskFullWithin {
			filling = append(filling, dir)
		} else {
			warnings = append(warnings, c.inodeWarnings(dir, d.inodes)...)
		}
	}

	isRecent := func(m diskMeasurement) bool { return m.Volumes != nil && now.At.Sub(m.At) < volumeSizeInterval }
	if len(filling)+len(warnings) > len(c.Warnings()) || !slices.ContainsFunc(c.history, isRecent) {
		now.Volumes = measureVolumes(ctx, c.VolumeDir)
	}

	c.history = append(c.history, now)
	for _, dir := range filling {
		d, volumes := disks[dir], ""
		if d.device == volumeDisk.device {
			volumes = c.grownVolumes()
		}

		warnings = append(warnings, api.ResourceWarning{
			Code: "disk-filling", Subject: dir,
			Reason: fmt.Sprintf(
				"the disk of %s on %s is %.0f%% full, and fills in about %s at the rate of the last 6 hours%s",
				dir, c.Self, 100*float64(d.used)/float64(d.used+d.free),
				appspec.FormatDuration(max(c.timeLeft(dir, d).Round(10*time.Minute), time.Minute)), volumes),
			Advice: "free some space or enlarge the disk; see 'orchctl volume ls', and 'docker system df' on that node",
		})
	}

	return warnings
}

// inodeWarnings returns a warning if a disk is running out of inodes.
func (c *DiskChecker) inodeWarnings(dir string, inodes disk.Inodes) []api.ResourceWarning {
	used := inodes.Total - inodes.Free
	left := c.extrapolate(used, inodes.Free, func(m diskMeasurement) int64 { return m.Inodes[dir] })
	if float64(used) <= diskWarningShare*float64(inodes.Total) || left > diskFullWithin {
		return nil
	}
	return []api.ResourceWarning{{
		Code: "disk-filling", Subject: dir,
		Reason: fmt.Sprintf(
			"the disk of %s on %s uses %.0f%% of its inodes, and fills in about %s at the rate of the last 6 hours",
			dir, c.Self, 100*float64(used)/float64(inodes.Total),
			appspec.FormatDuration(max(left.Round(10*time.Minute), time.Minute))),
		Advice: "delete files or enlarge the disk; 'du --inodes -d 2' in that directory shows where the files are",
	}}
}

// timeLeft returns the time until a disk has no free bytes.
func (c *DiskChecker) timeLeft(dir string, d diskUsage) time.Duration {
	return c.extrapolate(d.used, d.free, func(m diskMeasurement) int64 { return m.Used[dir] })
}

// extrapolate spreads the growth over the whole window even if the history is shorter, so that the first
// images of a new node are not taken for a rate. It returns the time left, at most twice diskFullWithin.
func (c *DiskChecker) extrapolate(used, free int64, usedAt func(diskMeasurement) int64) time.Duration {
	left := float64(2 * diskFullWithin)
	i := slices.IndexFunc(c.history, func(m diskMeasurement) bool { return usedAt(m) > 0 })
	if i >= 0 && used > usedAt(c.history[i]) {
		left = min(left, float64(diskRateWindow)*float64(free)/float64(used-usedAt(c.history[i])))
	}
	return time.Duration(left)
}

// grownVolumes returns the end of a sentence with the volumes that have grown the most.
func (c *DiskChecker) grownVolumes() string {
	measured := slices.DeleteFunc(slices.Clone(c.history), func(m diskMeasurement) bool { return m.Volumes == nil })
	if len(measured) < 2 {
		return ""
	}

	first, last := measured[0].Volumes, measured[len(measured)-1].Volumes
	growth := func(name string) int64 { return last[name] - first[name] }
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(last)), func(name string) bool {
		return growth(name) <= 0 || first[name] == unknownSize
	})
	if len(names) == 0 {
		return "; no volume has grown"
	}

	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(growth(b), growth(a)) })
	names = names[:min(len(names), maxNamedVolumes)]
	for i, name := range names {
		names[i] = fmt.Sprintf("%s by %s", name, units.BytesSize(float64(growth(name))))
	}

	return "; volumes grew: " + strings.Join(names, ", ")
}

func measureVolumes(ctx context.Context, dir string) map[string]int64 {
	sizes := map[string]int64{}
	entries, _ := os.ReadDir(dir) // it does not exist before the first volume
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
			size, _, err := volumecopy.Usage(ctx, filepath.Join(dir, e.Name()))
			if err != nil {
				size = unknownSize
			}
			sizes[e.Name()] = size
		}
	}
	return sizes
}
