package runner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"orch/agent/lib/disk"
	"orch/fsm/appspec"
)

// labelBoot holds the boot in which a before command or a job was started.
const labelBoot = "orch.boot"

var errRebootedBeforeSync = errors.New("it exited with code 0, but the machine went down before its volumes were synced")

// syncTaskVolumes returns nil if all that the exited container of a task has written is on disk.
// An error is final, because the kernel reports a failed write only once.
func (r *Runner) syncTaskVolumes(c Container, spec appspec.Spec) error {
	mayHaveWritten := slices.ContainsFunc(spec.Volumes, func(v appspec.Volume) bool { return !v.ReadOnly })
	boot, isKnown := c.Labels[labelBoot]
	if mayHaveWritten && isKnown && boot != disk.BootID("/") {
		return errRebootedBeforeSync
	}
	return r.syncVolumes(spec, 0)
}

// syncVolumes writes a container's volumes to disk before its result is reported. The cluster does not
// repeat a command that has succeeded, so a power cut would lose its work for good.
func (r *Runner) syncVolumes(spec appspec.Spec, replica int) error {
	for _, v := range spec.Volumes {
		dir := filepath.Join(r.cfg.VolumeDir, v.Key(replica))
		if _, err := os.Stat(dir); v.ReadOnly || errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := disk.SyncTree(dir); err != nil {
			return fmt.Errorf("write volume %s to disk: %w", v.Name, err)
		}
	}
	return nil
}
