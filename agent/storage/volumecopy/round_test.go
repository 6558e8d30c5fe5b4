package volumecopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

func TestRoundKeepsEveryKindOfEntry(t *testing.T) {
	inBothProcesses(t, func(t *testing.T, copier Copier) {
		m := newTestCopy(t)
		var reported Stats
		m.copier, m.options.Progress = copier, func(s Stats) { reported = s }
		fillDeeply(t, m.source)
		fillWithEverything(t, m.source)
		for range 2 {
			stats := m.round(t, true)
			if stats.Bytes != stats.TotalBytes || stats.Bytes < sparseSize || reported != stats {
				t.Errorf("stats = %+v, last progress = %+v, want both with Bytes at TotalBytes", stats, reported)
			}
			if got := allocatedBytes(t, filepath.Join(m.target, "sparse")); got > 5*pageSize {
				t.Errorf("the sparse file takes %d bytes, want 4 pages", got)
			}
		}
	})
}

func TestOnlyChangedBlocksAreSent(t *testing.T) {
	m := newTestCopy(t)
	const size = 200*blockSize + 1
	writeAt(t, m.source+"/data", 0, randomBytes(1, size))
	m.round(t, false)
	writeAt(t, m.source+"/data", 150*blockSize, []byte("changed"))
	writeAt(t, m.source+"/data", size, []byte("appended"))
	if stats := m.round(t, true); stats.SentBytes > blockSize+8000 {
		t.Errorf("the round sent %d bytes, want one block and the hashes", stats.SentBytes)
	}
}

func TestNewHoleIsPunchedIntoTheCopy(t *testing.T) {
	m := newTestCopy(t)
	writeAt(t, m.source+"/data", 0, randomBytes(1, 10*blockSize))
	m.round(t, false)
	file, err := os.OpenFile(m.source+"/data", os.O_WRONLY, 0)
	must(t, err)
	defer file.Close()
	must(t, unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, pageSize, 9*blockSize))
	m.round(t, true)
	if got := allocatedBytes(t, m.target+"/data"); got > blockSize+pageSize {
		t.Errorf("the copy takes %d bytes, want %d", got, blockSize)
	}
}

func requireTrustedTimes(t *testing.T, dir string) {
	root, err := openRoot(dir)
	must(t, err)
	defer root.Close()
	if !protectMappedPages(int(root.Fd())) {
		testutil.NotApplicable(t, "needs ext4, XFS or btrfs")
	}
}

func TestSettledFileIsNotComparedAgain(t *testing.T) {
	const hashBytes = 100 * len(blockHash{})
	for name, c := range map[string]struct {
		settle       time.Duration
		between      func(*testCopy) error
		wantCompared bool
	}{
		"settled":          {-time.Hour, func(*testCopy) error { return nil }, false},
		"changed recently": {time.Hour, func(*testCopy) error { return nil }, true},
		"state deleted":    {-time.Hour, func(m *testCopy) error { return os.RemoveAll(m.options.StateDir) }, true},
		"state damaged":    {-time.Hour, func(m *testCopy) error { return os.WriteFile(m.options.StateDir+"/records", randomBytes(1, 23), 0) }, true},
		"copy modified":    {-time.Hour, func(m *testCopy) error { writeAt(t, m.target+"/data", 5, []byte("x")); return nil }, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newTestCopy(t)
			requireTrustedTimes(t, m.source)
			m.settle = c.settle
			writeAt(t, m.source+"/data", 0, randomBytes(1, 100*blockSize))
			must(t, os.Chtimes(m.source+"/data", time.Time{}, time.Unix(1e9, 0)))
			m.round(t, false)
			must(t, c.between(m))
			if sent := m.round(t, true).SentBytes; sent > int64(hashBytes) != c.wantCompared {
				t.Errorf("the round sent %d bytes; hashes take %d, and wantCompared = %v", sent, hashBytes, c.wantCompared)
			}
		})
	}
}

// A second write to a dirty mapped page changes no time of the file.
func TestWriteThroughMmapIsFound(t *testing.T) {
	for name, source := range map[string]func(*testing.T) string{
		"disk":  (*testing.T).TempDir,
		"tmpfs": func(t *testing.T) string { return mountTmpfs(t, "") },
	} {
		t.Run(name, func(t *testing.T) {
			m := newTestCopyIn(source(t), mountTmpfs(t, "")) // a sync of the copy must not clean the page
			m.settle = 20 * time.Millisecond
			writeAt(t, m.source+"/data", 0, make([]byte, pageSize))
			file, err := os.OpenFile(m.source+"/data", os.O_RDWR, 0)
			must(t, err)
			defer file.Close()
			page, err := unix.Mmap(int(file.Fd()), 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			must(t, err)
			defer unix.Munmap(page)
			page[0] = 1
			for written := time.Now(); time.Since(written) < 2*m.settle; {
				m.round(t, false)
			}
			m.round(t, false) // this one begins after the file has settled
			page[0] = 2
			m.round(t, true)
		})
	}
}

func TestChangeDuringRoundFailsOnlyTheFinalOne(t *testing.T) {
	for name, change := range map[string]func(dir string) error{
		"write":    func(dir string) error { return os.WriteFile(dir+"/small", []byte("other"), 0) },
		"truncate": func(dir string) error { return os.Truncate(dir+"/large", 10) },
		"remove":   func(dir string) error { return os.Remove(dir + "/large") },
		"create":   func(dir string) error { return os.Mkdir(dir+"/new", 0o755) },
		"chmod":    func(dir string) error { return os.Chmod(dir, 0o711) },
	} {
		for _, final := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s final=%v", name, final), func(t *testing.T) {
				m := newTestCopy(t)
				writeAt(t, m.source+"/small", 0, []byte("x"))
				writeAt(t, m.source+"/large", 0, randomBytes(1, 2<<20))
				m.wrap = afterReading(blockSize, func(net.Conn) { must(t, change(m.source)) })
				r := m.tryRound(t.Context(), final)
				if final {
					requireErrorText(t, r.sendErr, errSourceChanged.Error())
					requireErrorText(t, r.receiveErr, errSourceChanged.Error())
				} else {
					must(t, errors.Join(r.sendErr, r.receiveErr))
				}
				m.wrap = nil
				m.round(t, true)
			})
		}
	}
}

func TestSocketsAndDevicesAreLeftOut(t *testing.T) {
	requireRoot(t)
	m := newTestCopy(t)
	writeAt(t, m.source+"/socket", 0, []byte("a file at first"))
	m.round(t, false)
	must(t, os.Remove(m.source+"/socket"))
	must(t, unix.Mknod(m.source+"/socket", unix.S_IFSOCK|0o600, 0))
	must(t, unix.Mknod(m.source+"/null", unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))))
	m.round(t, true)
	requireEmpty(t, m.target)
	if archive := export(t, m.source); bytes.Contains(archive, []byte("null")) || bytes.Contains(archive, []byte("socket")) {
		t.Error("the archive names the socket or the device")
	}
}

func TestLinksInTheCopyAreNotFollowed(t *testing.T) {
	m, outside := newTestCopy(t), t.TempDir()
	writeAt(t, outside+"/file", 0, []byte("outside"))
	before := describeTree(t, outside)
	for name, target := range map[string]string{"dir": outside, "file": outside + "/file", "deleted": outside} {
		must(t, os.Symlink(target, filepath.Join(m.source, name)))
	}
	m.round(t, true)
	for _, name := range []string{"dir", "file", "deleted"} {
		must(t, os.Remove(filepath.Join(m.source, name)))
	}
	must(t, os.Mkdir(m.source+"/dir", 0o777))
	writeAt(t, m.source+"/dir/file", 0, []byte("inside"))
	writeAt(t, m.source+"/file", 0, []byte("inside"))
	m.round(t, true)
	requireUnchanged(t, outside, before)
}

func requireUnchanged(t testingT, dir string, before map[string]string) {
	t.Helper()
	if after := describeTree(t, dir); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Fatalf("the directory outside became %v, want %v", after, before)
	}
}

func TestEntriesSwappedWhileTheyAreReadLeakNothing(t *testing.T) {
	m, outside := newTestCopyIn(t.TempDir(), mountTmpfs(t, "")), t.TempDir()
	const secret = "only outside the volume"
	writeAt(t, outside+"/secret", 0, []byte(secret))
	must(t, os.Mkdir(m.source+"/0", 0o755))
	writeAt(t, m.source+"/1", 0, []byte("inside"))
	must(t, errors.Join(os.Symlink(outside, m.source+"/2"), os.Symlink(outside+"/secret", m.source+"/3"), unix.Mkfifo(m.source+"/4", 0o644)))
	ctx, stop := context.WithCancel(t.Context())
	var swapper sync.WaitGroup
	defer swapper.Wait()
	defer stop()
	swapper.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			unix.Renameat2(0, fmt.Sprint(m.source, "/", i%5), 0, fmt.Sprint(m.source, "/", i/5%5), unix.RENAME_EXCHANGE)
		}
	})
	var seen bytes.Buffer
	m.wrap = func(conn net.Conn) io.ReadWriteCloser { return duplex{io.TeeReader(conn, &seen), conn, conn} }
	for range 100 {
		m.round(t, false)
		seen.Write(export(t, m.source))
	}
	if strings.Contains(seen.String(), secret) {
		t.Error("a file outside the volume was read")
	}
	stop()
	swapper.Wait()
	m.round(t, true)
}

func TestCancelStopsBothSides(t *testing.T) {
	inBothProcesses(t, func(t *testing.T, copier Copier) {
		m := newTestCopy(t)
		writeAt(t, m.source+"/data", 0, randomBytes(1, 2<<20))
		ctx, cancel := context.WithCancel(t.Context())
		m.copier, m.wrap = copier, afterReading(blockSize, func(net.Conn) { cancel() })
		if r := m.tryRound(ctx, true); !errors.Is(r.sendErr, context.Canceled) || !errors.Is(r.receiveErr, context.Canceled) {
			t.Errorf("Send: %v; Receive: %v; want both canceled", r.sendErr, r.receiveErr)
		}
		m.wrap = nil
		m.round(t, true)
	})
}

func TestMissingSourceLeavesTheCopyAlone(t *testing.T) {
	m := newTestCopy(t)
	writeAt(t, m.source+"/data", 0, []byte("x"))
	m.round(t, false)
	source := m.source
	m.source += "/missing"
	requireErrorText(t, m.tryRound(t.Context(), true).receiveErr, "on the source: open "+m.source+": no such file")
	requireSameTree(t, source, m.target)
}

func TestDamagedBlockIsAnError(t *testing.T) {
	m := newTestCopy(t)
	writeAt(t, m.source+"/data", 0, bytes.Repeat([]byte("a"), blockSize))
	m.wrap = func(conn net.Conn) io.ReadWriteCloser {
		return duplex{readerFunc(func(p []byte) (int, error) {
			n, err := conn.Read(p)
			copy(p, bytes.Replace(p[:n], []byte("aaaaaaaa"), []byte("aaaaaaab"), 1))
			return n, err
		}), conn, conn}
	}
	requireErrorText(t, m.tryRound(t.Context(), true).sendErr, `on the target: "./data": the block at offset 0 does not match its hash`)
}

func TestMoreFilesThanMayBeOpen(t *testing.T) {
	m := newTestCopyIn(mountTmpfs(t, ""), mountTmpfs(t, ""))
	for i := range 5 * maxOpenFiles {
		writeAt(t, fmt.Sprint(m.source, "/", i), 0, randomBytes(uint64(i), i))
	}
	before := openDescriptors(t)
	m.wrap = afterReading(100_000, func(conn net.Conn) { conn.Close() })
	if r := m.tryRound(t.Context(), true); r.sendErr == nil || r.receiveErr == nil {
		t.Errorf("Send: %v; Receive: %v; want errors after the cut", r.sendErr, r.receiveErr)
	}
	m.wrap = nil
	m.round(t, true)
	for i := range 3 * maxOpenFiles {
		must(t, os.Remove(fmt.Sprint(m.source, "/", i)))
	}
	m.round(t, true)
	if after := openDescriptors(t); after > before {
		t.Errorf("%d descriptors are open, want %d as before", after, before)
	}
}

func openDescriptors(t testingT) int {
	entries, err := os.ReadDir("/proc/self/fd")
	must(t, err)
	return len(entries)
}

func TestNestingIsLimited(t *testing.T) {
	m := newTestCopyIn(mountTmpfs(t, ""), mountTmpfs(t, ""))
	root, err := os.OpenRoot(m.source)
	must(t, err)
	defer root.Close()
	must(t, root.MkdirAll(strings.Repeat("d/", maxDepth), 0o755))
	if stats := m.round(t, false); stats.Files != maxDepth {
		t.Errorf("copied %d directories, want %d", stats.Files, maxDepth)
	}
	must(t, root.MkdirAll(strings.Repeat("d/", maxDepth+1), 0o755))
	requireErrorText(t, m.tryRound(t.Context(), false).receiveErr, errTooDeep.Error())
}

func TestUsageCountsSpaceOnceAndFollowsNoLink(t *testing.T) {
	dir, outside := mountTmpfs(t, ""), t.TempDir()
	writeAt(t, outside+"/large", 0, randomBytes(1, 1<<20))
	must(t, os.Mkdir(dir+"/sub", 0o755))
	writeAt(t, dir+"/sub/sparse", 1<<30, randomBytes(1, blockSize))
	must(t, errors.Join(os.Link(dir+"/sub/sparse", dir+"/again"), os.Symlink(outside, dir+"/link")))
	bytes, files, err := Usage(t.Context(), dir)
	if want := allocatedBytes(t, dir+"/again"); bytes < want || bytes > want+pageSize || files != 4 || err != nil {
		t.Errorf("Usage = %d, %d, %v; want %d, 4, nil", bytes, files, err, want)
	}
}
