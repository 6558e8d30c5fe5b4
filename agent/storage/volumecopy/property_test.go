package volumecopy

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"orch/scripts/testkit/testutil"
)

// treeEditor makes random changes to a tree. Few names make clashes likely; an edit that the kernel
// refuses changes nothing, which is as good a case as any.
type treeEditor struct {
	t    *rapid.T
	root string
}

// existing returns an entry of this type. If there is none, it returns a path that is missing.
func (e treeEditor) existing(accept func(fs.FileMode) bool) string {
	var paths []string
	filepath.WalkDir(e.root, func(path string, entry fs.DirEntry, _ error) error {
		if accept(entry.Type()) {
			paths = append(paths, path)
		}
		return nil
	})
	if len(paths) == 0 {
		return e.root + "/missing/missing"
	}
	return paths[rapid.IntRange(0, len(paths)-1).Draw(e.t, "entry")]
}

func (e treeEditor) anyName() string {
	return filepath.Join(e.existing(fs.FileMode.IsDir), rapid.SampledFrom([]string{"a", "b", "c", "\xff\n"}).Draw(e.t, "name"))
}

func (e treeEditor) freedName() string {
	name := e.anyName()
	os.RemoveAll(name)
	return name
}

func (e treeEditor) offset() int64 {
	unit := rapid.SampledFrom([]int64{1, pageSize, blockSize}).Draw(e.t, "unit")
	return unit*rapid.Int64Range(0, 3).Draw(e.t, "units") + rapid.Int64Range(0, 1).Draw(e.t, "extra")
}

func (e treeEditor) editContent(name string) {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return
	}
	defer file.Close()
	info, _ := file.Stat()
	switch rapid.SampledFrom([]string{"write", "write", "zeros", "truncate", "hole"}).Draw(e.t, "content") {
	case "write":
		file.WriteAt(randomBytes(rapid.Uint64().Draw(e.t, "seed"), int(e.offset())), e.offset())
	case "zeros":
		file.WriteAt(make([]byte, e.offset()), e.offset())
	case "truncate":
		file.Truncate(e.offset())
	case "hole":
		unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, e.offset(), e.offset())
	}
	if rapid.Bool().Draw(e.t, "hide") {
		os.Chtimes(name, time.Time{}, info.ModTime())
	}
}

func (e treeEditor) edit() {
	anyType := func(fs.FileMode) bool { return true }
	noLink := func(mode fs.FileMode) bool { return mode&fs.ModeSymlink == 0 }
	edits := []func(){
		func() { e.editContent(e.freedName()) },
		func() { e.editContent(e.existing(fs.FileMode.IsRegular)) },
		func() { os.Link(e.existing(func(m fs.FileMode) bool { return !m.IsDir() }), e.freedName()) },
		func() { os.Mkdir(e.freedName(), 0o755) },
		func() { unix.Rename(e.anyName(), e.anyName()) },
		func() { unix.Renameat2(0, e.anyName(), 0, e.anyName(), unix.RENAME_EXCHANGE) },
		func() { e.freedName() },
		func() { os.Symlink(rapid.SampledFrom([]string{"a", ".", "b/c"}).Draw(e.t, "target"), e.freedName()) },
		func() { unix.Mkfifo(e.freedName(), 0o644) },
		func() { unix.Mknod(e.freedName(), unix.S_IFSOCK, 0) },
		func() { unix.Chmod(e.existing(noLink), rapid.Uint32Range(0, 0o7777).Draw(e.t, "mode")) },
		func() { os.Lchown(e.existing(anyType), rapid.IntRange(0, 2).Draw(e.t, "uid"), 7) },
		func() {
			x := rapid.SampledFrom([][2]string{
				{"user.a", "1"}, {"user.a", "2"}, {"security.capability", netBindCapability},
				{"system.posix_acl_access", sampleACL}, {"system.posix_acl_default", sampleACL},
			}).Draw(e.t, "xattr")
			if name := e.existing(noLink); rapid.Bool().Draw(e.t, "remove") {
				unix.Removexattr(name, x[0])
			} else {
				unix.Setxattr(name, x[0], []byte(x[1]), 0)
			}
		},
	}
	for range rapid.IntRange(0, 12).Draw(e.t, "edits") {
		edits[rapid.IntRange(0, len(edits)-1).Draw(e.t, "edit")]()
	}
}

// awaitClockTick replaces settleTime: a later change gets a different time than an earlier one.
func awaitClockTick() {
	for began := time.Now(); ; {
		var coarse unix.Timespec
		if unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &coarse) != nil || time.Unix(coarse.Unix()).After(began) {
			return
		}
	}
}

func tempDirIn(t *rapid.T, parent string) string {
	dir, err := os.MkdirTemp(parent, "")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func TestFinalRoundMatchesSourceAfterAnyEditsAndInterruptions(t *testing.T) {
	sources, targets := t.TempDir(), mountTmpfs(t, "")
	skipWithoutUserXattrs(t, targets)
	rapid.Check(t, func(t *rapid.T) {
		m := newTestCopyIn(tempDirIn(t, sources), tempDirIn(t, targets))
		m.settle = -time.Hour // every stamp is trusted, so that a wrong record shows
		e := treeEditor{t, m.source}
		e.edit()
		for range rapid.IntRange(1, 5).Draw(t, "rounds") {
			e.edit()
			awaitClockTick()
			if rapid.Bool().Draw(t, "cut") {
				m.wrap = afterReading(rapid.IntRange(0, 3*blockSize).Draw(t, "cut after"), func(conn net.Conn) { conn.Close() })
				if r := m.tryRound(context.Background(), true); r.receiveErr == nil {
					requireSameTree(t, m.source, m.target)
				}
				m.wrap = nil
			} else {
				m.round(t, true)
			}
		}
		e.edit()
		m.round(t, true)
	})
}

// Files and FIFOs are updated in place, which must not reach a name that now means another inode.
func TestHardLinksMayRegroupBetweenRounds(t *testing.T) {
	disk := mountTmpfs(t, "")
	rapid.Check(t, func(t *rapid.T) {
		m := newTestCopyIn(tempDirIn(t, disk), tempDirIn(t, disk))
		for round := range 3 {
			must(t, errors.Join(os.RemoveAll(m.source), os.MkdirAll(m.source+"/d", 0o755)))
			first := map[int]string{}
			for _, name := range rapid.Permutation([]string{"/a", "/b", "/c", "/d/e", "/d/f"}).Draw(t, "names") {
				name, inode := m.source+name, rapid.IntRange(0, 3).Draw(t, "inode")
				switch {
				case first[inode] != "":
					must(t, os.Link(first[inode], name))
				case inode < 2:
					writeAt(t, name, 0, []byte{byte(round), byte(inode)})
				default:
					must(t, unix.Mkfifo(name, 0o600+uint32(inode)<<3))
				}
				first[inode] = name
			}
			m.round(t, true)
		}
	})
}

func TestImportRestoresAnyExport(t *testing.T) {
	disk := mountTmpfs(t, "")
	skipWithoutUserXattrs(t, disk)
	rapid.Check(t, func(t *rapid.T) {
		source, target := tempDirIn(t, disk), tempDirIn(t, disk)
		for range 3 {
			treeEditor{t, source}.edit()
		}
		archive := export(t, source)
		cut := len(archive) - rapid.IntRange(1, len(archive)).Draw(t, "missing bytes")
		if _, err := (Copier{}).Import(context.Background(), bytes.NewReader(archive[:cut]), target, 0); err == nil {
			t.Fatalf("Import accepted %d of %d bytes", cut, len(archive))
		}
		_, err := Copier{}.Import(context.Background(), bytes.NewReader(archive), target, 0)
		must(t, err)
		requireSameTree(t, source, target)
	})
}

func skipWithoutUserXattrs(t *testing.T, dir string) {
	if err := unix.Setxattr(dir, "user.a", nil, 0); err != nil {
		testutil.NotApplicable(t, "tmpfs has user attributes since Linux 6.6: %v", err)
	}
}
