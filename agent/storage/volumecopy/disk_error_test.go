package volumecopy

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

func TestOnlyADiskErrorRemovesTheTargetFile(t *testing.T) {
	m := newCheckedCopy(t)
	m.round(t, true)
	root, err := openRoot(m.target)
	must(t, err)
	defer root.Close()
	r := &receiver{root: int(root.Fd())}
	var top *entryPath
	for name, cause := range map[string]error{"b": unix.EIO, "c": unix.ENOSPC} {
		if err := r.handleFileError(&targetFile{path: top.child("dir").child(name)}, cause); !errors.Is(err, cause) {
			t.Errorf("error = %v, want %v", err, cause)
		}
	}
	m.wantDamage(t, "dir/b")
	m.round(t, true)
	m.wantDamage(t)
}

func TestExportDoesNotLinkToANameThatItSkipped(t *testing.T) {
	dir := t.TempDir()
	first, err := os.Create(dir + "/first")
	must(t, err)
	defer first.Close()
	must(t, os.Link(dir+"/first", dir+"/second"))
	root, err := openRoot(dir)
	must(t, err)
	defer root.Close()
	var archive bytes.Buffer
	var top *entryPath
	e := &exporter{ctx: t.Context(), out: &tarWriter{w: bufio.NewWriter(&archive)}, linked: map[inodeID]firstName{}}

	// A lease makes the open fail, as a bad disk would.
	if _, err := unix.FcntlInt(first.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		testutil.NotApplicable(t, "the file system has no leases: %v", err)
	}
	if err := e.writeEntry(int(root.Fd()), "first", top.child("first")); err == nil {
		t.Fatal("the leased file was exported, want an error")
	}
	_, err = unix.FcntlInt(first.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	must(t, err)
	must(t, e.writeEntry(int(root.Fd()), "second", top.child("second")))
	must(t, e.out.finish())
	if header, err := tar.NewReader(&archive).Next(); err != nil || header.Typeflag != tar.TypeReg {
		t.Errorf("entry = %+v, %v; want a regular file", header, err)
	}
}
