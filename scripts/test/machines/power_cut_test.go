package machines

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// writeFiles writes a synced and an unsynced file into each directory, and readFiles prints what they contain.
const (
	setDirs = `set -e; dirs='/etc /usr/bin /root /var/log /var/lib/docker /var/lib/containerd
/var/lib/orchd /var/lib/orchd/volumes'
`
	writeFiles = setDirs + `mkdir -p $dirs
for dir in $dirs; do rm -f $dir/unsynced; echo synced >$dir/synced; sync $dir/synced $dir; done
for dir in $dirs; do echo unsynced in $dir >$dir/unsynced; done`
	readFiles  = setDirs + `for dir in $dirs; do grep -qx synced $dir/synced; grep -s unsynced $dir/unsynced || true; done`
	readBootID = "cat /proc/sys/kernel/random/boot_id"
)

func TestPowerCutLosesOnlyUnsyncedWrites(t *testing.T) {
	testutil.MachinesPackage(t)
	ctx, cancel := context.WithTimeout(testutil.InterruptibleContext(t), 15*time.Minute)
	t.Cleanup(cancel)
	image, err := ensureImage(ctx, "../../..")
	if err != nil {
		t.Fatal(err)
	}
	l := &Lab{Name: fmt.Sprint("lab-disks-", os.Getpid()), image: image}
	t.Cleanup(func() {
		if err := Down(context.Background(), l.Name); err != nil {
			t.Error(err)
		}
	})
	if err := l.createNetwork(ctx); err != nil {
		t.Fatal(err)
	}
	for i, layout := range diskLayouts {
		t.Run(layout.String(), func(t *testing.T) {
			m := l.newMachine(i+1, firstNodeHost+i, l.addr(firstNodeHost+i))
			// Nothing else may run, because Docker syncs the disk when it starts.
			idle := containerFile{"etc/systemd/system/default.target", []byte("[Unit]\nAllowIsolate=yes\n")}
			if err := m.create(ctx, []containerFile{idle}, l.bareOptions(m.Instance)); err != nil {
				t.Fatal(err)
			}
			checkPowerCut(ctx, t, m)
		})
	}
}

func checkPowerCut(ctx context.Context, t *testing.T, m *Machine) {
	run := func(command string) string {
		t.Helper()
		out, err := m.Exec(ctx, command)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	if got := run("findmnt -no FSTYPE /var"); got != string(m.Disks.System) {
		t.Errorf("/var is on %s, want %s", got, m.Disks.System)
	}
	devices := strings.Fields(run("mkdir -p /var/lib/orchd/volumes; stat -c %d /var/lib/orchd/volumes /var"))
	if shared := devices[0] == devices[1]; shared != (m.Disks.Volumes == "") {
		t.Errorf("the volumes and /var are on the devices %v", devices)
	}
	var kept string
	for range 10 { // a `sync` by any process of the host saves the files, and some hosts run one every few seconds
		boot := run(readBootID)
		run(writeFiles)
		if err := errors.Join(m.Kill(ctx), m.Start(ctx)); err != nil {
			t.Fatal(err)
		}
		if run(readBootID) == boot {
			t.Errorf("the boot ID is still %s", boot)
		}
		if kept = run(readFiles); kept == "" {
			return
		}
	}
	t.Errorf("the power cut kept:\n%s", kept)
}

// This test must never call shutDown: if the check were wrong, that would stop the host.
func TestOrdinaryDirectoryIsNoDisk(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if err := (disk{dir: dir, image: "lab-n1.system.img"}).checkDevice(); !errors.Is(err, errForeignDisk) {
		t.Errorf("checkDevice() = %v, want %v", err, errForeignDisk)
	}
}
