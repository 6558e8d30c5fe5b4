package filecopy

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// archiveOf takes entries as "DIR/", "FILE=CONTENT", "LINK->TARGET" or "HARDLINK=>FILE".
func archiveOf(entries ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		h := &tar.Header{Typeflag: tar.TypeDir, Name: e, Mode: 0o750, Uid: 999}
		content := ""
		if name, target, ok := strings.Cut(e, "->"); ok {
			h = &tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target, Mode: 0o777}
		} else if name, target, ok := strings.Cut(e, "=>"); ok {
			h = &tar.Header{Typeflag: tar.TypeLink, Name: name, Linkname: target, Mode: 0o640}
		} else if name, text, ok := strings.Cut(e, "="); ok {
			h = &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(text)), Mode: 0o4640, Uid: 999}
			content = text
		}

		w.WriteHeader(h)
		io.WriteString(w, content)
	}
	w.Close()
	return b.Bytes()
}

// enterTree changes to a new directory that has the entries.
func enterTree(t *testing.T, entries ...string) {
	t.Chdir(t.TempDir())
	if _, _, err := Unpack(bytes.NewReader(archiveOf(append([]string{"./"}, entries...)...)), ".", "."); err != nil {
		t.Fatal(err)
	}
}

// listTree describes the current directory in the form of archiveOf.
func listTree(t *testing.T) string {
	var entries []string
	err := filepath.WalkDir(".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}

		if target, err := os.Readlink(name); err == nil {
			name += "->" + target
		} else if content, err := os.ReadFile(name); err == nil {
			name += "=" + string(content)
		} else {
			name += "/"
		}
		entries = append(entries, name)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(entries, " ")
}

func TestUnpackFollowsDockersRules(t *testing.T) {
	const before = "dir/ dir/old=0 file=0"
	for _, c := range []struct{ source, archive, dest, want, wantErr string }{
		{source: "/a", archive: "a=1", dest: "new", want: before + " new=1"},
		{source: "/a", archive: "a=1", dest: "file", want: "dir/ dir/old=0 file=1"},
		{source: "/a", archive: "a=1", dest: "dir", want: "dir/ dir/a=1 dir/old=0 file=0"},
		{source: "/a", archive: "a->/etc/passwd", dest: "new", want: before + " new->/etc/passwd"},
		{source: "/a", archive: "a=1", dest: "new/", wantErr: "new/ does not exist"},
		{source: "/a", archive: "a=1", dest: "file/", wantErr: "not a directory"},
		{source: "/a", archive: "a=1", dest: "none/new", wantErr: "none/ does not exist"},
		{source: "/dir", archive: "dir=1", dest: ".", wantErr: "is a directory"},
		{source: "/d", archive: "d/ d/x=1 d/y=>d/x", dest: "new", want: before + " new/ new/x=1 new/y=1"},
		{source: "/d/", archive: "d/ d/x=1", dest: "dir", want: "dir/ dir/d/ dir/d/x=1 dir/old=0 file=0"},
		{source: "/d/.", archive: "./ x=1 old=1", dest: "dir", want: "dir/ dir/old=1 dir/x=1 file=0"},
		{source: "/d/.", archive: "./ x=1", dest: "new/", want: before + " new/ new/x=1"},
		{source: "/d", archive: "d/ d/x=1", dest: "file", wantErr: "not a directory"},
		{source: "/file", archive: "file/ file/x=1", dest: ".", wantErr: "cannot replace"},
	} {
		t.Run(c.source+" to "+c.dest, func(t *testing.T) {
			enterTree(t, strings.Fields(before)...)

			_, _, err := Unpack(bytes.NewReader(archiveOf(strings.Fields(c.archive)...)), c.source, c.dest)
			if c.wantErr != "" {
				c.want = before
			}
			if (err == nil) != (c.wantErr == "") || !strings.Contains(fmt.Sprint(err), c.wantErr) {
				t.Errorf("error = %v, want %q", err, c.wantErr)
			}
			if got := listTree(t); got != c.want {
				t.Errorf("files = %s, want %s", got, c.want)
			}
		})
	}
}

var escapingArchives = [][]string{
	{"d/", "../outside/x=1"},
	{"d/", "d/../../outside/x=1"},
	{"d/", "outside/x=1"},
	{"outside/", "outside/x=1"},
	{"d/", "d/link->../outside", "d/link/x=1"},
	{"d/", "d/link->../outside", "d/link/", "d/link/x=1"},
	{"d/", "d/hard=>outside/x"},
	{"d/", "d/link->../outside", "d/hard=>d/link/x"},
	{"d->outside", "d/x=1"},
	{"d=1", "outside/x=1"},
}

func unpackBesideOutside(t *testing.T, archive []byte) error {
	enterTree(t, "outside/", "outside/x=0")

	_, _, err := Unpack(bytes.NewReader(archive), "/d", ".")

	filepath.WalkDir("d", func(name string, e fs.DirEntry, _ error) error { // so that it can be removed
		if e != nil && e.IsDir() {
			os.Chmod(name, 0o700)
		}
		return nil
	})
	os.RemoveAll("d")
	if got := listTree(t); got != "outside/ outside/x=0" {
		t.Errorf("outside the target: %s", got)
	}
	return err
}

func TestUnpackWritesNothingOutsideTheTarget(t *testing.T) {
	for _, entries := range escapingArchives {
		if err := unpackBesideOutside(t, archiveOf(entries...)); err == nil {
			t.Errorf("%q was accepted", entries)
		}
	}

	// A file replaces a link instead of following it.
	if err := unpackBesideOutside(t, archiveOf("d/", "d/x->../outside/x", "d/x=1")); err != nil {
		t.Error(err)
	}
}

func TestUnpackDoesNotFollowTheLinkOfAnEarlierCopy(t *testing.T) {
	const before = "d->outside outside/ outside/x=0 x->outside/x"
	enterTree(t, strings.Fields(before)...)

	_, _, dirErr := Unpack(bytes.NewReader(archiveOf("d/", "d/x=1")), "/d", ".")
	_, _, fileErr := Unpack(bytes.NewReader(archiveOf("x=1")), "/x", "x")
	if got := listTree(t); dirErr == nil || fileErr == nil || got != before {
		t.Errorf("errors %v and %v, files %s; want two refusals, and no change", dirErr, fileErr, got)
	}
}

func FuzzUnpack(f *testing.F) {
	for _, entries := range escapingArchives {
		f.Add(strings.Join(entries, " "))
	}
	f.Fuzz(func(t *testing.T, entries string) {
		if !strings.Contains(entries, "->/") { // even a faulty Unpack must stay in the test's directory
			unpackBesideOutside(t, archiveOf(strings.Fields(strings.ReplaceAll(entries, "../..", ".."))...))
		}
	})
}

func TestTruncatedArchiveIsNeverAccepted(t *testing.T) {
	zeros := strings.Repeat("\x00", 4*blockSize) // they look like an end marker
	for _, entries := range [][]string{{"d=" + zeros}, {"d/", "d/a=1", "d/b=" + zeros}} {
		whole := archiveOf(entries...)
		for size := 0; size < len(whole); size += blockSize / 2 {
			cut := func() io.Reader { return bytes.NewReader(whole[:size]) }
			enterTree(t, "file=0")

			dest := map[int]string{1: "file", 3: "new"}[len(entries)]
			_, _, unpackErr := Unpack(cut(), "/d", dest)
			_, planErr := Plan(t.Context(), cut, &fakeDestination{files: sampleFiles}, Request{Dest: "/up/n", Resolved: "/up/n"})
			for _, err := range []error{unpackErr, planErr, Relay(io.Discard, cut(), "d")} {
				if !errors.Is(err, ErrTruncated) {
					t.Fatalf("after %d of %d bytes: error = %v, want ErrTruncated", size, len(whole), err)
				}
			}

			if got := listTree(t); !strings.HasPrefix(got, "file=0") || strings.Contains(got, ".orch-cp") {
				t.Fatalf("after %d bytes: files = %q, want the old file, and no partial one", size, got)
			}
		}
	}
}

func TestPackedTreeIsUnpackedWithModesAndTimes(t *testing.T) {
	enterTree(t, "src/", "src/link->../none", "src/sub/", "src/sub/a=1")
	if err := os.Chmod("src/sub", 0o550); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.Chmod("src/sub", 0o700); os.Chmod("copy/sub", 0o700) })

	var packed, relayed bytes.Buffer
	if err := errors.Join(Pack(&packed, "src"), Relay(&relayed, &packed, "other")); err != nil {
		t.Fatal(err)
	}
	_, sum, err := Unpack(&relayed, "/other", "copy")
	if measured, _ := Measure("src"); err != nil || sum != measured || sum.Files != 2 {
		t.Fatalf("unpacked %+v, %v; measured %+v; want two files", sum, err, measured)
	}

	for name, want := range map[string]fs.FileMode{"": fs.ModeDir | 0o750, "/sub": fs.ModeDir | 0o550, "/sub/a": 0o640} {
		original, _ := os.Stat("src" + name)
		got, err := os.Stat("copy" + name)
		if err != nil || got.Mode() != want || !got.ModTime().Equal(original.ModTime()) {
			t.Errorf("copy%s = %v, %v; want mode %v, and the original's time", name, got, err, want)
		}
	}
}

// fakeDestination serves the headers of its files, as Docker does.
type fakeDestination struct {
	files   map[string]tar.Header
	lookups int
}

var sampleFiles = map[string]tar.Header{
	"/":           {Typeflag: tar.TypeDir, Mode: 0o755},
	"/up":         {Typeflag: tar.TypeDir, Mode: 0o2775, Uid: 33, Gid: 34},
	"/up/key":     {Typeflag: tar.TypeReg, Mode: 0o600, Uid: 70, Gid: 71},
	"/up/link":    {Typeflag: tar.TypeSymlink, Mode: 0o777, Linkname: "/etc"},
	"/up/sub":     {Typeflag: tar.TypeDir, Mode: 0o700, Uid: 5, Gid: 5},
	"/up/sub/old": {Typeflag: tar.TypeReg, Mode: 0o444, Uid: 6, Gid: 6},
}

func (d *fakeDestination) Archive(_ context.Context, name string) (io.ReadCloser, error) {
	d.lookups++
	if _, exists := d.files[name]; !exists {
		return nil, fs.ErrNotExist
	}

	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, file := range slices.Sorted(maps.Keys(d.files)) {
		if h := d.files[file]; strings.HasPrefix(file+"/", strings.TrimSuffix(name, "/")+"/") {
			h.Name = path.Base(name) + file[len(name):]
			w.WriteHeader(&h)
		}
	}
	return io.NopCloser(&b), w.Close()
}

func (d *fakeDestination) CheckWritable(name string) error {
	if !strings.HasPrefix(name, "/up/") {
		return Error("read-only")
	}
	return nil
}

// extracted returns what the destination would get.
func extracted(t *testing.T, d *fakeDestination, req Request, entries ...string) (string, error) {
	req.Resolved = path.Clean(req.Dest)
	plan, err := Plan(t.Context(), func() io.Reader { return bytes.NewReader(archiveOf(entries...)) }, d, req)
	if err != nil {
		return "", err
	}

	var b bytes.Buffer
	if err := plan.WriteArchive(&b); err != nil {
		t.Fatal(err)
	}

	var got []string
	for r := tar.NewReader(&b); ; {
		h, err := r.Next()
		if err != nil {
			return strings.Join(got, ", "), nil
		}
		got = append(got, fmt.Sprintf("%s %d:%d %o", path.Join(plan.Dir, h.Name), h.Uid, h.Gid, h.Mode))
	}
}

func TestIncomingFilesGetTheOwnersThatAreThere(t *testing.T) {
	for _, c := range []struct {
		archive, dest string
		loose         bool
		want          string
	}{
		{archive: "a=1", dest: "/up/key", want: "/up/key 70:71 600"},
		{archive: "key=1", dest: "/up", want: "/up/key 70:71 600"},
		{archive: "a=1", dest: "/up/", want: "/up/a 33:34 640"},
		{archive: "link=1", dest: "/up", want: "/up/link 33:34 640"},
		{archive: "d/ d/a=1", dest: "/up/new", want: "/up/new 33:34 2750, /up/new/a 33:34 640"},
		{archive: "up/ up/sub/ up/sub/old=1 up/sub/a=1", dest: "/", want: "/up/sub/old 6:6 444, /up/sub/a 5:5 640"},
		{archive: "./ key=1", dest: "/up", want: "/up/key 70:71 600"},
		{archive: "sub/x/a=1 b=1", dest: "/up", loose: true, want: "/up/sub/x 5:5 755, /up/sub/x/a 5:5 640, /up/b 33:34 640"},

		{archive: "a=1", dest: "/up/none/", want: "does not exist"},
		{archive: "a=1", dest: "/up/none/a", want: "does not exist"},
		{archive: "a=1", dest: "/", want: "read-only"},
		{archive: "d/", dest: "/up/key", want: "not a directory"},
		{archive: "sub=1", dest: "/up", want: "is a directory"},
		{archive: "a=1", dest: "/up/none", loose: true, want: "not a directory"},
		{archive: "link/a=1", dest: "/up", loose: true, want: "cannot replace"},
		{archive: "l->/etc l/a=1", dest: "/up", loose: true, want: "both as a directory"},
		{archive: "../a=1", dest: "/up", loose: true, want: "outside the target"},
		{archive: "a=>key", dest: "/up", loose: true, want: "none of its earlier files"},
	} {
		req := Request{Dest: c.dest, Loose: c.loose}
		got, err := extracted(t, &fakeDestination{files: sampleFiles}, req, strings.Fields(c.archive)...)
		if got != c.want && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s to %s: %q, %v; want %q", c.archive, c.dest, got, err, c.want)
		}
	}
}

func TestManyIncomingFilesNeedFewLookups(t *testing.T) {
	entries := []string{"./", "key=1", "sub/old=1"}
	for i := range 1000 {
		entries = append(entries, fmt.Sprintf("%d=1", i))
	}

	d := &fakeDestination{files: sampleFiles}
	got, err := extracted(t, d, Request{Dest: "/up"}, entries...)
	if want := "/up/key 70:71 600, /up/sub/old 6:6 444, /up/0 33:34 640"; !strings.HasPrefix(got, want) || d.lookups > 2 {
		t.Errorf("%.100s, %v after %d lookups; want %s after 2", got, err, d.lookups, want)
	}
}
