package volume

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var modified = time.Unix(1_700_000_000, 0)

func archiveOf(t testing.TB, headers ...tar.Header) []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, h := range headers {
		h.ModTime = modified
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		w.Write(bytes.Repeat([]byte("x"), int(h.Size)))
	}
	w.Close()
	return out.Bytes()
}

func downloadOf(archive []byte, failure error) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(archive)
		return errors.Join(err, failure)
	}
}

var tree = []tar.Header{
	{Name: "./d/", Typeflag: tar.TypeDir, Mode: 0o750},
	{Name: "./d/file", Typeflag: tar.TypeReg, Mode: 0o640, Size: 600},
	{Name: "./d/hard", Typeflag: tar.TypeLink, Linkname: "./d/file"},
	{Name: "./d/link", Typeflag: tar.TypeSymlink, Linkname: "/nowhere"},
}

func TestMetadataAreKeptAndNothingIsReplaced(t *testing.T) {
	dir, download := filepath.Join(t.TempDir(), "new"), downloadOf(archiveOf(t, tree...), nil)
	if err := unpackInto(dir, []string{"d"}, download); err != nil {
		t.Fatal(err)
	}
	for name, mode := range map[string]fs.FileMode{"d": fs.ModeDir | 0o750, "d/file": 0o640, "d/hard": 0o640, "d/link": fs.ModeSymlink | 0o777} {
		if info, err := os.Lstat(filepath.Join(dir, name)); err != nil || info.Mode() != mode || !info.ModTime().Equal(modified) {
			t.Errorf("%s = %+v, %v; want mode %v and the archive's time", name, info, err, mode)
		}
	}
	if err := unpackInto(dir, []string{"d"}, download); err == nil || !strings.Contains(err.Error(), "d exists") {
		t.Errorf("second time: %v, want a refusal", err)
	}
}

func TestFailureLeavesNothing(t *testing.T) {
	whole := archiveOf(t, tree...)
	with := func(more ...tar.Header) func(io.Writer) error {
		return downloadOf(archiveOf(t, append(tree[:1:1], more...)...), nil)
	}
	for name, download := range map[string]func(io.Writer) error{
		"cut in a file":       downloadOf(whole[:1200], nil),
		"cut between entries": downloadOf(whole[:512], io.ErrUnexpectedEOF),
		"error after the end": downloadOf(whole, errors.New("restic failed")),
		"empty":               downloadOf(nil, nil),
		"other name":          with(tar.Header{Name: "other"}),
		"parent":              with(tar.Header{Name: "d/../../x"}),
		"absolute":            with(tar.Header{Name: "/d/x"}),
		"through a link":      with(tar.Header{Name: "d/up", Typeflag: tar.TypeSymlink, Linkname: ".."}, tar.Header{Name: "d/up/x"}),
		"onto a link":         with(tar.Header{Name: "d/up", Typeflag: tar.TypeSymlink, Linkname: "../x"}, tar.Header{Name: "d/up"}),
		"hard link outside":   with(tar.Header{Name: "d/x", Typeflag: tar.TypeLink, Linkname: "../x"}),
	} {
		dir := t.TempDir()
		err := unpackInto(dir, []string{"d"}, download)
		if left, _ := os.ReadDir(dir); err == nil || len(left) > 0 {
			t.Errorf("%s: error %v and entries %v, want an error and none", name, err, left)
		}
	}
}

func FuzzOnlyTheRequestedNameIsWritten(f *testing.F) {
	f.Add("d/a", "..", "d/a/x", byte(tar.TypeReg))
	f.Add("d/a", "/", "d/b", byte(tar.TypeLink))
	f.Fuzz(func(t *testing.T, link, target, name string, kind byte) {
		outer := t.TempDir()
		dir := filepath.Join(outer, "dir")
		err := unpackInto(dir, []string{"d"}, func(w io.Writer) error {
			out := tar.NewWriter(w)
			return errors.Join(out.WriteHeader(&tree[0]), out.WriteHeader(&tar.Header{Name: link, Typeflag: tar.TypeSymlink, Linkname: target}),
				out.WriteHeader(&tar.Header{Name: name, Typeflag: kind, Linkname: link, Mode: 0o700}), out.Close())
		})
		above, _ := os.ReadDir(outer)
		if inside, _ := os.ReadDir(dir); len(above) != 1 || err != nil && len(inside) > 0 || err == nil && (len(inside) != 1 || inside[0].Name() != "d") {
			t.Errorf("error %v, entries %v, and beside the directory %v", err, inside, above)
		}
	})
}
