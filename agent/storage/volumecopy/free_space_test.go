package volumecopy

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func requireFree(t *testing.T, dir string, bytes int64, inodes uint64) {
	t.Helper()
	var fs unix.Statfs_t
	must(t, unix.Statfs(dir, &fs))
	if free := int64(fs.Bavail) * int64(fs.Bsize); free < bytes || fs.Ffree < inodes {
		t.Errorf("%d bytes and %d inodes are free, want at least %d and %d", free, fs.Ffree, bytes, inodes)
	}
}

func requireNoSpace(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if !errors.Is(err, ErrNoSpace) {
			t.Fatalf("error = %v, want ErrNoSpace", err)
		}
	}
}

func TestVolumeThatDoesNotFitIsRefusedFirst(t *testing.T) {
	for name, c := range map[string]struct{ files, size int }{"bytes": {1, 5 << 20}, "inodes": {100, 0}} {
		t.Run(name, func(t *testing.T) {
			inBothProcesses(t, func(t *testing.T, copier Copier) {
				disk := mountTmpfs(t, "size=8m,nr_inodes=100")
				m := newTestCopyIn(t.TempDir(), disk)
				m.copier, m.options.MinFree = copier, 4<<20
				for i := range c.files {
					writeAt(t, fmt.Sprint(m.source, "/", i), 0, randomBytes(1, c.size))
				}
				r := m.tryRound(t.Context(), false)
				requireNoSpace(t, r.sendErr, r.receiveErr)
				requireEmpty(t, m.target)
				_, err := copier.Import(t.Context(), bytes.NewReader(export(t, m.source)), m.target, 4<<20)
				requireNoSpace(t, err)
				requireEmpty(t, m.target)
			})
		})
	}
}

func TestDiskThatFillsDuringRoundKeepsMinFree(t *testing.T) {
	disk := mountTmpfs(t, "size=32m")
	m := newTestCopyIn(t.TempDir(), disk)
	m.options.MinFree = 4 << 20
	writeAt(t, m.source+"/data", 0, randomBytes(1, 20<<20))
	m.wrap = afterReading(blockSize, func(net.Conn) { writeAt(t, disk+"/other", 0, make([]byte, 16<<20)) })
	r := m.tryRound(t.Context(), true)
	requireNoSpace(t, r.sendErr, r.receiveErr)
	requireFree(t, disk, m.options.MinFree, 1)
	must(t, os.Remove(disk+"/other"))
	m.wrap = nil
	m.round(t, true)
}

func TestLaterRoundNeedsSpaceOnlyForTheDifference(t *testing.T) {
	m := newTestCopyIn(t.TempDir(), mountTmpfs(t, "size=8m"))
	m.options.MinFree = 1 << 20
	writeAt(t, m.source+"/old", 0, randomBytes(1, 6<<20))
	m.round(t, false)
	must(t, os.Rename(m.source+"/old", m.source+"/new"))
	writeAt(t, m.source+"/sparse", 64<<20, []byte("x"))
	m.round(t, true)
}

func TestCompletelyFullDiskIsErrNoSpace(t *testing.T) {
	for _, options := range []string{"size=64k", "nr_inodes=1"} {
		disk := mountTmpfs(t, options)
		os.WriteFile(disk+"/other", make([]byte, 1<<20), 0o600) // fails, and takes what there is
		r := newTestCopyIn(t.TempDir(), disk).tryRound(t.Context(), true)
		requireNoSpace(t, r.sendErr, r.receiveErr)
	}
}
