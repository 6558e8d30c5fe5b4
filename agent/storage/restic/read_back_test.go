package restic

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// backUpPhoto stores a volume whose data fill a larger pack than its directories.
func backUpPhoto(t *testing.T, r Repository) Snapshot {
	t.Helper()
	volume, photo := newVolume(t), make([]byte, 64<<10)
	rand.Read(photo)
	must(t, os.WriteFile(filepath.Join(volume, "team", "photo"), photo, 0o600))
	return backUp(t, r, volume, sample)
}

// damageInnerDirectory flips a bit in the tree of /db/team, at which restic dump ends without an error.
func damageInnerDirectory(t *testing.T, r Repository, s Snapshot) {
	t.Helper()
	cat := func(kind, id string, into any) {
		text, err := r.query(t.Context(), "cat", kind, id, "--quiet")
		must(t, cmp.Or(err, json.Unmarshal(text, into)))
	}
	var snapshot struct{ Tree string }
	cat("snapshot", s.ID, &snapshot)
	id := snapshot.Tree
	for range 2 { // db and team are the last names in their directories
		var tree struct{ Nodes []struct{ Subtree string } }
		cat("blob", id, &tree)
		id = tree.Nodes[len(tree.Nodes)-1].Subtree
	}
	var index struct {
		Packs []struct {
			ID    string
			Blobs []struct {
				ID     string
				Offset int
			}
		}
	}
	cat("index", filepath.Base(testutil.LargestFile(t, r.Location.Address+"/index/*")), &index)
	for _, pack := range index.Packs {
		for _, blob := range pack.Blobs {
			if blob.ID == id {
				testutil.FlipBit(t, filepath.Join(r.Location.Address, "data", pack.ID[:2], pack.ID), blob.Offset)
			}
		}
	}
}

func TestReadBackFindsDamage(t *testing.T) {
	t.Parallel()
	flip := func(t *testing.T, path string) { testutil.FlipBit(t, path, 100) }
	remove := func(t *testing.T, path string) { must(t, os.Remove(path)) }
	truncate := func(t *testing.T, path string) { must(t, errors.Join(os.Chmod(path, 0o600), os.Truncate(path, 100))) }
	for _, c := range []struct {
		name, files string
		damage      func(*testing.T, string)
		want        error
	}{
		{"flipped pack", "data/*/*", flip, ErrDamaged},
		{"short pack", "data/*/*", truncate, ErrDamaged},
		{"missing pack", "data/*/*", remove, ErrDamaged},
		{"flipped index", "index/*", flip, ErrDamaged},
		{"missing index", "index/*", remove, ErrDamaged},
		{"flipped snapshot", "snapshots/*", flip, ErrDamaged},
		{"expired snapshot", "snapshots/*", remove, ErrNoBackup},
		{"unmounted repository", "config", remove, ErrNoRepository},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := newRepository(t)
			s := backUpPhoto(t, r)
			c.damage(t, testutil.LargestFile(t, filepath.Join(r.Location.Address, c.files)))
			if err := r.ReadBack(t.Context(), s.ID); !errors.Is(err, c.want) {
				t.Errorf("ReadBack = %v, want %v", err, c.want)
			}
		})
	}
}

func TestReadBackFindsADamagedDirectoryThatTheCacheHides(t *testing.T) {
	t.Parallel()
	r := newRepository(t)
	s := backUpPhoto(t, r)
	must(t, r.ReadBack(t.Context(), s.ID))
	damageInnerDirectory(t, r, s)
	if err := r.ReadBack(t.Context(), s.ID); !errors.Is(err, ErrDamaged) {
		t.Errorf("ReadBack = %v, want ErrDamaged", err)
	}
}

// pruningRestic holds up the first dump after one byte, until a prune has rewritten the packs. That
// prune needs an exclusive lock.
const pruningRestic = `#!/bin/bash
PATH=${PATH#*:}
[ "$1" = dump ] && mkdir "$0.first" 2>/dev/null || exec restic "$@"
exec restic "$@" > >(head -c1; restic prune --max-unused 0 &>/dev/null; cat)
`

func TestAPruneDuringAReadBackIsNotDamage(t *testing.T) {
	r, volume := newRepository(t), newVolume(t)
	for i := range 20 {
		data := make([]byte, 128<<10)
		rand.Read(data)
		must(t, os.WriteFile(filepath.Join(volume, strconv.Itoa(i)), data, 0o600))
	}
	expired := backUp(t, r, volume, sample)
	for i := 0; i < 20; i += 2 {
		must(t, os.Remove(filepath.Join(volume, strconv.Itoa(i))))
	}
	s := backUp(t, r, volume, sample)
	must(t, r.Forget(t.Context(), []string{expired.ID}))
	pack := testutil.LargestFile(t, r.Location.Address+"/data/*/*")
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, program), []byte(pruningRestic), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	if err := r.ReadBack(t.Context(), s.ID); err != nil || exists(pack) {
		t.Errorf("ReadBack = %v, the old pack exists = %t; want it to pass, and the prune too", err, exists(pack))
	}
}

func TestReadBackFindsDamageInABucket(t *testing.T) {
	url, bucket := testutil.S3(t)
	dir := testutil.ResticRepository(t, filepath.Join(bucket, "orch"))
	r := repositoryAt(t, url+"&prefix=orch")
	s := backUpPhoto(t, r)
	must(t, r.ReadBack(t.Context(), s.ID))
	pack := testutil.LargestFile(t, dir+"/data/*/*")
	must(t, os.Truncate(pack, 100))
	short := r.ReadBack(t.Context(), s.ID)
	must(t, os.Remove(pack))
	if missing := r.ReadBack(t.Context(), s.ID); !errors.Is(short, ErrDamaged) || !errors.Is(missing, ErrDamaged) {
		t.Errorf("short pack: %v; missing pack: %v; want ErrDamaged", short, missing)
	}
}

func TestReadBackStreamReadsAttachments(t *testing.T) {
	t.Parallel()
	r := newRepository(t)
	store := func(size int64, tags ...string) string {
		id, err := r.StoreStream(t.Context(), "file", "c", Stream{At: sample.At, Tags: tags}, func(w io.Writer) error {
			_, err := io.CopyN(w, rand.Reader, size)
			return err
		})
		must(t, err)
		return id
	}
	attachment := store(64 << 10)
	export := store(10, AttachmentTag+"="+attachment)
	must(t, r.ReadBackStream(t.Context(), export))
	testutil.FlipBit(t, testutil.LargestFile(t, r.Location.Address+"/data/*/*"), 100)
	if err := r.ReadBackStream(t.Context(), export); !errors.Is(err, ErrDamaged) {
		t.Errorf("with a damaged attachment: %v, want ErrDamaged", err)
	}
	must(t, r.Forget(t.Context(), []string{attachment}))
	if err := r.ReadBackStream(t.Context(), export); !errors.Is(err, ErrDamaged) {
		t.Errorf("without the attachment: %v, want ErrDamaged", err)
	}
}

func TestErrorsOfRestoresSuggestDamage(t *testing.T) {
	t.Parallel()
	r := newRepository(t)
	s := backUpPhoto(t, r)
	restore := func(minFree int64) error { return r.Restore(t.Context(), s, t.TempDir()+"/db", minFree) }
	if err := restore(1 << 62); err == nil || SuggestsDamage(err) {
		t.Errorf("on a full disk: %v, want an error that suggests no damage", err)
	}
	pack := testutil.LargestFile(t, r.Location.Address+"/data/*/*")
	testutil.FlipBit(t, pack, 5000)
	errs := []error{restore(0), r.ExportPaths(t.Context(), io.Discard, s, []string{"team"})}
	must(t, os.Remove(pack))
	for i, err := range append(errs, restore(0)) {
		if !SuggestsDamage(err) {
			t.Errorf("error %d = %v, want one that suggests damage", i, err)
		}
	}
}

const retriedLoad = "Load(<data/ee71d8f57d>, 927332, 43) returned error, retrying after 552.330144ms: "

var damageByLine = map[string]bool{
	retriedLoad + "EOF": true,
	retriedLoad + "The specified key does not exist.":              true,
	"Load(<data/ee71d8f57d>, 830779, 0) failed: file is too short": true,
	retriedLoad + `Get "https://s3.test/b/data": EOF`:              false,
	retriedLoad + "dial tcp 127.0.0.1:9: connection refused":       false,
	retriedLoad + "Access Denied.":                                 false,
	retriedLoad + "connection lost":                                false,
}

func TestAnUnreachableRepositoryIsNotDamage(t *testing.T) {
	for line, want := range damageByLine {
		if got := damagedObjects(line + "\n"); slices.Contains(got, "ee71d8f5") != want {
			t.Errorf("damagedObjects(%q) = %q, want damage = %t", line, got, want)
		}
	}
}

func FuzzDamagedObjects(f *testing.F) {
	for line := range damageByLine {
		f.Add(line + "\n")
	}
	f.Fuzz(func(t *testing.T, text string) {
		all, early := damagedObjects(text), damagedObjects(text[:len(text)/2])
		if !strings.HasPrefix(strings.Join(all, ""), strings.Join(early, "")) {
			t.Errorf("half of the output names %q, and all of it %q", early, all)
		}
	})
}
