package machines

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sync/errgroup"

	"orch/scripts/testkit/testcluster"
)

// Kill cuts the machine's power. Its disks lose what was not synced. It needs root on the Docker host.
func (m *Machine) Kill(ctx context.Context) error { return CutPower(ctx, []*Machine{m}, func() {}) }

// CutPower is Kill for several machines at once. It prepares the cut, and makes it as soon as wait returns.
func CutPower(ctx context.Context, all []*Machine, wait func()) error {
	inits := make([]int, len(all))
	kill := []string{"kill"}
	var lookups errgroup.Group
	for i, m := range all {
		kill = append(kill, m.Name)
		lookups.Go(func() (err error) {
			inits[i], err = m.initPID(ctx)
			return err
		})
	}
	if err := lookups.Wait(); err != nil {
		return err
	}
	var disks []disk
	for i, m := range all {
		for _, name := range m.Disks.names() {
			dir, err := os.Open(fmt.Sprintf("/proc/%d/root/mnt/%s", inits[i], name))
			if err != nil {
				return fmt.Errorf("cut the power of %s, which needs root on the Docker host: %w", m.Name, err)
			}
			defer dir.Close()
			d := disk{dir: dir, image: m.Name + "." + name + ".img"}
			if err := d.checkDevice(); err != nil { // also shows that the process ID is the machine's
				return err
			}
			disks = append(disks, d)
		}
	}
	wait()

	// A running process would tell other machines about its failing disk. Killing it first is no better, because
	// the kernel syncs the disk when it unmounts a container's overlay.
	errs := []error{stopProcessTrees(inits)}
	for _, d := range disks {
		errs = append(errs, d.shutDown())
	}
	for _, pid := range inits {
		errs = append(errs, thawContainers(pid))
	}
	_, err := testcluster.Docker(context.WithoutCancel(ctx), kill...)
	return errors.Join(append(errs, err)...)
}

// initPID returns the ID that the machine's first process has on the host.
func (m *Machine) initPID(ctx context.Context) (int, error) {
	out, err := testcluster.Docker(ctx, "inspect", "-f", "{{.State.Pid}}", m.Name)
	if err != nil {
		return 0, err
	}
	if out == "0" {
		return 0, fmt.Errorf("%s %w", m.Name, testcluster.ErrExited)
	}
	return strconv.Atoi(out)
}

// stopProcessTrees sends SIGSTOP to processes and their descendants. Unlike `docker pause`, that does not wait for
// a sync that is under way.
func stopProcessTrees(roots []int) error {
	stopped := map[int]bool{}
	for next := roots; len(next) > 0; {
		for _, pid := range next {
			if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil && !errors.Is(err, syscall.ESRCH) {
				return fmt.Errorf("stop process %d: %w", pid, err)
			}
			stopped[pid] = true
		}
		entries, err := os.ReadDir("/proc")
		if err != nil {
			return err
		}
		next = nil
		for _, entry := range entries {
			pid, err := strconv.Atoi(entry.Name())
			if err == nil && !stopped[pid] && stopped[parentPID(pid)] {
				next = append(next, pid)
			}
		}
	}
	return nil
}

// parentPID returns 0 for a process that has exited.
func parentPID(pid int) (parent int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := bytes.Cut(status, []byte("\nPPid:"))
	_, _ = fmt.Sscan(string(rest), &parent)
	return parent
}

// thawContainers thaws the paused containers of a machine, because cgroup v1 cannot kill a frozen process.
func thawContainers(initPID int) error {
	top := fmt.Sprintf("/proc/%d/root/sys/fs/cgroup/freezer", initPID)
	return filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && path != top {
			err = os.WriteFile(path+"/freezer.state", []byte("THAWED"), 0)
		}
		if errors.Is(err, fs.ErrNotExist) { // as with cgroup v2
			return nil
		}
		return err
	})
}
