package volumecopy

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

func requireHolesKept(t *testing.T, dir string) {
	t.Helper()
	if got := allocatedBytes(t, filepath.Join(dir, "sparse")); got > 5*pageSize {
		t.Errorf("the sparse file takes %d bytes, want 4 pages", got)
	}
}

func TestExportThenImportKeepsEveryKindOfEntry(t *testing.T) {
	inBothProcesses(t, func(t *testing.T, copier Copier) {
		source, target := t.TempDir(), filepath.Join(t.TempDir(), "new")
		fillDeeply(t, source)
		fillWithEverything(t, source)
		var archive bytes.Buffer
		exported, err := copier.Export(t.Context(), &archive, source)
		must(t, err)
		if archive.Len() > sparseSize/2 {
			t.Errorf("the archive has %d bytes, want it to leave out the holes", archive.Len())
		}
		imported, err := copier.Import(t.Context(), &archive, target, 0)
		must(t, err)
		requireSameTree(t, source, target)
		requireHolesKept(t, target)
		if imported != exported {
			t.Errorf("Import counted %+v and Export %+v, want the same", imported, exported)
		}
	})
}

func runGNUTar(t *testing.T, input []byte, args ...string) []byte {
	t.Helper()
	if version, _ := exec.Command("tar", "--version").Output(); !bytes.Contains(version, []byte("GNU tar")) {
		testutil.Missing(t, "needs GNU tar")
	}
	var stderr bytes.Buffer
	cmd := exec.Command("tar", args...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &stderr
	output, err := cmd.Output()
	if err != nil {
		t.Fatalf("tar %v: %v: %s", args, err, &stderr)
	}
	return output
}

func TestGNUTarReadsAnExport(t *testing.T) {
	source, target := t.TempDir(), t.TempDir()
	fillWithEverything(t, source)
	writeAt(t, source+"/shared/"+strings.Repeat("s", 200), 1<<20, []byte("a sparse file with a long name"))
	runGNUTar(t, export(t, source), "-x", "-C", target, "--numeric-owner", "--xattrs", "--xattrs-include=*", "--delay-directory-restore")
	requireSameTree(t, source, target)
	requireHolesKept(t, target)
}

func TestImportReadsGNUTar(t *testing.T) {
	source := t.TempDir()
	fillWithEverything(t, source)
	must(t, os.Chtimes(source+"/empty", time.Time{}, time.Unix(1, 0)))
	for name, flags := range map[string][]string{
		"xattrs":     {"--xattrs", "--xattrs-include=*"},
		"gzip":       {"--xattrs", "--xattrs-include=*", "--gzip"},
		"ACL texts":  {"--xattrs", "--xattrs-exclude=system.*", "--acls", "--numeric-owner"},
		"sparse 0.1": {"--xattrs", "--xattrs-include=*", "--sparse-version=0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			target := t.TempDir()
			archive := runGNUTar(t, nil, append(flags, "-c", "--sparse", "-C", source, ".")...)
			_, err := Copier{}.Import(t.Context(), bytes.NewReader(archive), target, 0)
			must(t, err)
			requireSameTree(t, source, target)
			requireHolesKept(t, target)
		})
	}
	t.Run("default format", func(t *testing.T) { // it has no extended attributes and only whole seconds
		ours, theirs := t.TempDir(), t.TempDir()
		archive := runGNUTar(t, nil, "-c", "--sparse", "-C", source, ".")
		runGNUTar(t, archive, "-x", "--numeric-owner", "--delay-directory-restore", "-C", theirs)
		_, err := Copier{}.Import(t.Context(), bytes.NewReader(archive), ours, 0)
		must(t, err)
		requireSameTree(t, theirs, ours)
		requireHolesKept(t, ours)
	})
}

func TestLastExtentCoversTheRestOfTheFile(t *testing.T) {
	name := t.TempDir() + "/file"
	for i := range int64(5) {
		writeAt(t, name, 2*i*pageSize, []byte("x"))
	}
	file, err := os.Open(name)
	must(t, err)
	defer file.Close()
	got, err := listExtents(int(file.Fd()), 8*pageSize+1, 2)
	if want := []extent{{0, pageSize}, {2 * pageSize, 8*pageSize + 1}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("listExtents = %v, %v; want %v", got, err, want)
	}
	if longest := formatSparseMap(slices.Repeat([]extent{{1 << 61, 1 << 62}}, maxTarExtents)); len(longest) > 1<<20 {
		t.Errorf("a sparse map can take %d bytes, more than archive/tar reads", len(longest))
	}
}

func buildTar(t testingT, headers ...tar.Header) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, header := range headers {
		header.Uid, header.Gid, header.Mode = os.Geteuid(), os.Getegid(), 0o755
		must(t, w.WriteHeader(&header))
		w.Write(bytes.Repeat([]byte("x"), int(header.Size)))
	}
	must(t, w.Close())
	return archive.Bytes()
}

func compress(data []byte) []byte {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	w.Write(data)
	w.Close()
	return compressed.Bytes()
}

type badArchive struct {
	data []byte
	want string
}

// badArchives are imported into a directory next to one named "outside".
func badArchives(t testingT) map[string]badArchive {
	file := tar.Header{Name: "file", Size: 600}
	link := tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: "../outside"}
	hardLink := func(target string) tar.Header {
		return tar.Header{Name: "hard", Typeflag: tar.TypeLink, Linkname: target}
	}
	good := buildTar(t, file)
	packed, damaged := compress(good), compress(good)
	damaged[len(damaged)-6]++
	return map[string]badArchive{
		"no bytes":              {nil, "is empty"},
		"no entries":            {buildTar(t), "is empty"},
		"not a tar":             {bytes.Repeat([]byte("text"), 500), "expected a tar archive"},
		"cut in a header":       {good[:100], "truncated"},
		"cut in a file":         {good[:700], "truncated"},
		"no end marker":         {good[:len(good)-1024], "truncated"},
		"half an end marker":    {good[:len(good)-512], "truncated"},
		"cut gzip trailer":      {packed[:len(packed)-1], "truncated"},
		"wrong gzip checksum":   {damaged, "checksum"},
		"two archives":          {bytes.Repeat(good, 2), "one archive at a time"},
		"parent in path":        {buildTar(t, tar.Header{Name: "a/../../outside/file"}), `contains ".."`},
		"file through link":     {buildTar(t, link, tar.Header{Name: "link/file"}), "not followed"},
		"directory over link":   {buildTar(t, link, tar.Header{Name: "link/", Typeflag: tar.TypeDir}), "not followed"},
		"hard link to outside":  {buildTar(t, hardLink("../outside/file")), "not a file of the archive"},
		"hard link through one": {buildTar(t, link, hardLink("link/file")), "not a directory"},
		"root is a link":        {buildTar(t, tar.Header{Name: ".", Typeflag: tar.TypeSymlink, Linkname: "../outside"}), "not a directory"},
		"named user in ACL":     {buildTar(t, tar.Header{Name: "a", PAXRecords: map[string]string{"SCHILY.acl.access": "user:bob:rw-"}}), "--xattrs"},
	}
}

func TestImportRefusesBadArchives(t *testing.T) {
	for name, c := range badArchives(t) {
		t.Run(name, func(t *testing.T) {
			parent := t.TempDir()
			must(t, os.Mkdir(parent+"/outside", 0o700))
			writeAt(t, parent+"/outside/file", 0, []byte("outside"))
			before := describeTree(t, parent+"/outside")
			_, err := Copier{}.Import(t.Context(), bytes.NewReader(c.data), parent+"/copy", 0)
			requireErrorText(t, err, c.want)
			requireEmpty(t, parent+"/copy")
			requireUnchanged(t, parent+"/outside", before)
		})
	}
}

func TestImportAcceptsLooseArchives(t *testing.T) {
	target, then := t.TempDir(), time.Unix(1e9, 0)
	_, err := Copier{}.Import(t.Context(), bytes.NewReader(buildTar(t,
		tar.Header{Name: "dir/", Typeflag: tar.TypeDir, ModTime: then},
		tar.Header{Name: "/no/parent/entry", Size: 1},
		tar.Header{Name: "dir/late", Size: 2},
		tar.Header{Name: "twice", Typeflag: tar.TypeSymlink, Linkname: "dir/late"},
		tar.Header{Name: "twice", Size: 3},
		tar.Header{Name: "twice", Typeflag: tar.TypeLink, Linkname: "twice"},
		tar.Header{Name: "null", Typeflag: tar.TypeChar, Devmajor: 1, Devminor: 3},
	)), target, 0)
	must(t, err)
	for name, want := range map[string]string{"no/parent/entry": "x", "dir/late": "xx", "twice": "xxx"} {
		if got, err := os.ReadFile(filepath.Join(target, name)); string(got) != want {
			t.Errorf("%s = %q, %v; want %q", name, got, err, want)
		}
	}
	if info, err := os.Stat(target + "/dir"); err != nil || !info.ModTime().Equal(then) {
		t.Errorf("dir = %v, %v; want the time %v", info, err, then)
	}
	if _, err := os.Lstat(target + "/null"); !os.IsNotExist(err) {
		t.Errorf("Lstat of the device = %v, want it to be missing", err)
	}
}

func TestImportLeavesExistingFilesAlone(t *testing.T) {
	target := t.TempDir()
	writeAt(t, target+"/data", 0, []byte("x"))
	before := describeTree(t, target)
	_, err := Copier{}.Import(t.Context(), bytes.NewReader(buildTar(t, tar.Header{Name: "data"})), target, 0)
	requireErrorText(t, err, `already contains "data"`)
	requireUnchanged(t, target, before)
}

func FuzzImport(f *testing.F) {
	sandbox := newFuzzSandbox(f)
	f.Add(export(f, smallTree(f)))
	for _, c := range badArchives(f) {
		f.Add(c.data)
	}
	f.Fuzz(func(t *testing.T, archive []byte) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // a huge hole takes long
		defer cancel()
		if _, err := (Copier{}).Import(ctx, bytes.NewReader(archive), sandbox.dir+"/copy", 1<<20); err != nil {
			requireEmpty(t, sandbox.dir+"/copy")
		}
		sandbox.check(t)
	})
}

func FuzzParseACL(f *testing.F) {
	f.Add("user::rwx\nuser:70:r--\ngroup::r-x,group:staff:rw-:50,mask::r-x\nother::---\n")
	f.Fuzz(func(t *testing.T, text string) {
		if value, err := parseACL(text); err == nil && len(value)%8 != 4 {
			t.Errorf("parseACL(%q) has %d bytes, want a header and whole entries", text, len(value))
		}
	})
}
