package machines

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testcluster"
)

// FileSystem is a type of file system that root/usr/local/sbin/mount-disks can create.
type FileSystem string

// The file systems of a machine's disks.
const (
	Ext4 FileSystem = "ext4"
	XFS  FileSystem = "xfs"
)

// Disks are the loop file systems of a machine.
type Disks struct {
	System  FileSystem
	Volumes FileSystem // if empty, orch's volumes are on the system disk
}

// diskLayouts are given to a lab's machines in turn, so that every test has all of them. They lose different
// writes: on a single disk, one program's sync also saves what another forgot to sync.
var diskLayouts = []Disks{{System: Ext4}, {System: Ext4, Volumes: Ext4}, {System: XFS}}

func (d Disks) String() string {
	if d.Volumes == "" {
		return string(d.System)
	}
	return fmt.Sprintf("%s, volumes on their own %s", d.System, d.Volumes)
}

// names returns the disks' directories in /mnt.
func (d Disks) names() []string {
	if d.Volumes == "" {
		return []string{"system"}
	}
	return []string{"system", "volumes"}
}

const loopMajor = 7

// create creates the machine's container with its disks, and boots it.
func (m *Machine) create(ctx context.Context, files []containerFile, options []string) error {
	options = slices.Concat(options, []string{
		"--volume", "/disks", "--device", "/dev/loop-control",
		"--device-cgroup-rule", fmt.Sprintf("b %d:* rwm", loopMajor), "--env", "MACHINE=" + m.Name,
		"--env", "SYSTEM_DISK=" + string(m.Disks.System), "--env", "VOLUME_DISK=" + string(m.Disks.Volumes),
	})
	if err := m.lab.startContainer(ctx, m.Name, m.hostNumber, files, options); err != nil {
		return err
	}
	return m.waitForDisks(ctx)
}

// waitForDisks waits until systemd has started. Before that, a command may see the image instead of the disks.
func (m *Machine) waitForDisks(ctx context.Context) error {
	return testcluster.Poll(ctx, 100*time.Millisecond, func() error {
		_, err := m.Exec(ctx, "until [ -d /run/systemd/system ]; do sleep 0.1; done")
		if err == nil {
			return nil
		}
		if _, err := m.initPID(ctx); err != nil {
			output, _ := testcluster.Docker(ctx, "logs", "--tail", "20", m.Name)
			return fmt.Errorf("%w: %s", err, output)
		}
		return err
	})
}

// Sync saves what a test has set up on the machine from the next power cut. Never run a plain `sync` for that:
// the machines share a kernel, so it would save the writes of them all.
func (m *Machine) Sync(ctx context.Context) error {
	_, err := m.Exec(ctx, "cd /mnt && sync -f "+strings.Join(m.Disks.names(), " "))
	return err
}

// CopyFile copies a file into a running container, with mode 0755, and syncs it. `docker cp` does not see a
// machine's disks.
func CopyFile(ctx context.Context, from, container, to string) error {
	file, err := os.Open(from)
	if err != nil {
		return err
	}
	defer file.Close()
	const script = `rm -f "$0"; cat >"$0"; chmod 755 "$0"; sync "$0" "$(dirname "$0")"`
	cmd := exec.CommandContext(ctx, "docker", "exec", "-i", container, "sh", "-ec", script, to)
	cmd.Stdin = file
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s to %s:%s: %w: %s", from, container, to, err, out)
	}
	return nil
}

var errForeignDisk = errors.New("not the machine's own loop file system")

// disk is the open top directory of a loop file system.
type disk struct {
	dir   *os.File
	image string // the name of the loop device's file, which is unique on the host
}

// checkDevice returns an error unless the directory's device number is that of the image's loop device.
func (d disk) checkDevice() error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(d.dir.Fd()), &stat); err != nil {
		return os.NewSyscallError("fstat", err)
	}
	device := fmt.Sprintf("%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	if unix.Major(stat.Dev) != loopMajor || backingFile("/sys/dev/block/"+device) != d.image {
		return fmt.Errorf("%s is on device %s instead of %s: %w", d.dir.Name(), device, d.image, errForeignDisk)
	}
	return nil
}

// backingFile returns the name of the file behind a device in sysfs, or "" if it is no attached loop device.
func backingFile(device string) string {
	path, err := os.ReadFile(device + "/loop/backing_file")
	if err != nil {
		return ""
	}
	return filepath.Base(strings.TrimSpace(string(path)))
}

// shutDown makes the file system drop its unsynced data and journal, and refuse all writes until it is mounted
// again. On one of the host's file systems that would stop the host, so it checks the device first.
func (d disk) shutDown() error {
	const fsIocShutdown, noLogFlush = 0x8004587d, 2 // the same for ext4 and XFS
	if err := d.checkDevice(); err != nil {
		return err
	}
	if err := unix.IoctlSetPointerInt(int(d.dir.Fd()), fsIocShutdown, noLogFlush); err != nil {
		return fmt.Errorf("shut down %s: %w", d.image, err)
	}
	return nil
}

// waitForDetach waits until the kernel has detached the loop devices of a lab whose machines are removed.
func waitForDetach(ctx context.Context, lab string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return testcluster.Poll(ctx, 100*time.Millisecond, func() error {
		devices, err := filepath.Glob("/sys/block/loop*")
		for _, device := range devices {
			if file := backingFile(device); strings.HasPrefix(file, lab+"-n") {
				return fmt.Errorf("/dev/%s is still attached to %s", filepath.Base(device), file)
			}
		}
		return err
	})
}
