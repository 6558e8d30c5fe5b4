package volumecopy

import (
	"bytes"
	"context"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func (c *testCopy) checked() Checked { return Checked{c.target, c.options.StateDir} }

func holdNothing() (release func(), err error) { return func() {}, nil }

// wantDamage requires that both a check and an export find these files, which are sorted.
func (c *testCopy) wantDamage(t testingT, files ...string) {
	t.Helper()
	exported, err := c.checked().Export(context.Background(), io.Discard, nil)
	must(t, err)
	checked, err := c.checked().Check(context.Background(), CheckOptions{Hold: holdNothing})
	must(t, err)
	for what, damage := range map[string]Damage{"export": exported, "check": checked} {
		slices.Sort(damage.Files)
		if damage.List || !slices.Equal(damage.Files, files) {
			t.Fatalf("the %s found %#v, want the files %q", what, damage, files)
		}
	}
}

// wantExactList compares the list with what hash/crc32 says of the source.
func (c *testCopy) wantExactList(t testingT) {
	t.Helper()
	want := map[string]fileSum{}
	must(t, filepath.WalkDir(c.source, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		want[path] = fileSum{int64(len(data)), crc32.Checksum(data, castagnoli), sumKnown}
		return err
	}))
	list, err := c.checked().openList()
	must(t, err)
	defer list.close()
	got := map[string]fileSum{}
	must(t, list.forEach(func(path []byte, sum fileSum) error {
		got[c.source+"/"+string(path)] = sum
		return nil
	}))
	if !maps.Equal(got, want) {
		t.Fatalf("list = %v, want %v", got, want)
	}
}

// newCheckedCopy has the files a, dir/b and dir/c, and no round yet.
func newCheckedCopy(t *testing.T) *testCopy {
	m := newTestCopy(t)
	m.options.Checksums, m.settle = true, -time.Hour
	must(t, os.Mkdir(m.source+"/dir", 0o755))
	for i, name := range []string{"/a", "/dir/b", "/dir/c"} {
		writeAt(t, m.source+name, 0, randomBytes(uint64(i), 2*blockSize+7))
	}
	awaitClockTick()
	return m
}

// rot changes a file of the copy as a disk does: the next round takes it for unchanged.
func (c *testCopy) rot(t *testing.T, name string) {
	writeAt(t, c.target+name, 5000, []byte("rot"))
	source, err := statAt(-1, c.source+name)
	must(t, err)
	target, err := statAt(-1, c.target+name)
	must(t, err)
	bootID, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	must(t, err)
	record := (&targetFile{source: stampOf(bootID, &source)}).record(&target)
	writeAt(t, c.options.StateDir+"/"+recordsName, 100*int64(len(record)), record[:])
}

func TestChecksumsMatchAfterAnyEditsAndInterruptions(t *testing.T) {
	sources, targets := t.TempDir(), mountTmpfs(t, "")
	skipWithoutUserXattrs(t, targets)
	rapid.Check(t, func(t *rapid.T) {
		m := newTestCopyIn(tempDirIn(t, sources), tempDirIn(t, targets))
		m.options.Checksums, m.settle = true, -time.Hour
		for range rapid.IntRange(1, 4).Draw(t, "rounds") {
			treeEditor{t, m.source}.edit()
			awaitClockTick()
			if cut := rapid.IntRange(-3*blockSize, blockSize).Draw(t, "cut after"); cut > 0 {
				m.wrap = afterReading(cut, func(conn net.Conn) { conn.Close() })
			}
			m.tryRound(context.Background(), rapid.Bool().Draw(t, "final"))
			m.wrap = nil
		}
		treeEditor{t, m.source}.edit()
		m.round(t, true)
		m.wantExactList(t)
		m.wantDamage(t)
	})
}

func TestChecksumsFollowChangesBeforeTheFinalRound(t *testing.T) {
	m := newCheckedCopy(t)
	m.round(t, false)
	writeAt(t, m.source+"/a", blockSize, []byte("changed"))
	writeAt(t, m.source+"/a", 40*blockSize, []byte("after a hole"))
	must(t, os.Truncate(m.source+"/dir/b", blockSize+1))
	must(t, os.Link(m.source+"/dir/c", m.source+"/link"))
	m.round(t, true)
	m.wantExactList(t)
}

func TestChangedTruncatedAndMissingFilesAreFound(t *testing.T) {
	inBothProcesses(t, func(t *testing.T, copier Copier) {
		m := newTestCopy(t)
		m.copier, m.options.Checksums = copier, true
		fillDeeply(t, m.source)
		fillWithEverything(t, m.source)
		for _, name := range []string{"/changed", "/missing", "/truncated"} {
			writeAt(t, m.source+name, 0, []byte("content"))
		}
		m.round(t, true)
		m.wantDamage(t)
		writeAt(t, m.target+"/changed", 0, []byte("C"))
		must(t, os.Remove(m.target+"/missing"))
		must(t, os.Truncate(m.target+"/truncated", 0))
		m.wantDamage(t, "changed", "missing", "truncated")
	})
}

func TestSilentDamageOutlastsRoundsUntilItIsRepaired(t *testing.T) {
	m := newCheckedCopy(t)
	requireTrustedTimes(t, m.source)
	m.round(t, true)
	m.rot(t, "/dir/b")
	must(t, m.tryRound(t.Context(), true).receiveErr)
	m.wantDamage(t, "dir/b")
	must(t, m.checked().PrepareRepair(t.Context(), nil))
	if sent := m.round(t, true).SentBytes; sent > 3*blockSize {
		t.Errorf("the repair sent %d bytes, want one file", sent)
	}
	m.wantExactList(t)
}

func TestDamageThatTheFinalRoundOverwritesIsNotReported(t *testing.T) {
	m := newCheckedCopy(t)
	m.round(t, false)
	m.rot(t, "/a")
	m.round(t, false)
	writeAt(t, m.source+"/a", blockSize, []byte("changed"))
	m.round(t, true)
	m.wantDamage(t)
}

func TestExportOfPathsChecksOnlyThose(t *testing.T) {
	m := newCheckedCopy(t)
	m.round(t, true)
	m.rot(t, "/dir/b")
	must(t, os.Remove(m.target+"/dir/c"))
	for path, want := range map[string]string{"a": "", "dir/b": "dir/b", "dir": "dir/b dir/c", ".": "dir/b dir/c"} {
		damage, err := m.checked().Export(t.Context(), io.Discard, []string{path})
		if got := strings.Join(damage.Files, " "); err != nil || got != want {
			t.Errorf("export of %s found %q, %v; want %q", path, got, err, want)
		}
	}
}

func TestCopyWithoutChecksumsGetsThemAtItsFirstCheck(t *testing.T) {
	for _, laterRounds := range []int{0, 1} {
		m := newCheckedCopy(t)
		m.round(t, true)
		writeAt(t, m.source+"/a", 0, []byte("copied by an older release"))
		m.options.Checksums = false
		m.round(t, true)
		m.options.Checksums = true
		for range laterRounds {
			m.round(t, true)
		}
		m.wantDamage(t)
		m.wantExactList(t)
	}
}

func TestDamagedListBlamesNoFileAndIsReplacedByARound(t *testing.T) {
	for name, damage := range map[string]func(path string){
		"changed":   func(path string) { writeAt(t, path, 16, []byte("rot")) },
		"truncated": func(path string) { must(t, os.Truncate(path, 30)) },
		"empty":     func(path string) { must(t, os.Truncate(path, 0)) },
	} {
		m := newCheckedCopy(t)
		m.round(t, true)
		damage(m.options.StateDir + "/" + listName)
		found, err := m.checked().Check(t.Context(), CheckOptions{Hold: holdNothing})
		if err != nil || !found.List || found.Count > 0 {
			t.Errorf("%s: the check found %#v, %v; want only the list", name, found, err)
		}
		var archive bytes.Buffer
		found, err = m.checked().Export(t.Context(), &archive, nil)
		if err != nil || !found.List || !bytes.Equal(archive.Bytes(), export(t, m.target)) {
			t.Errorf("%s: the export found %#v, %v; want the list, and a complete archive", name, found, err)
		}
		m.round(t, true)
		m.wantExactList(t)
	}
}

func TestCheckSkipsWhatARoundRewritesMeanwhile(t *testing.T) {
	for _, hadChecksums := range []bool{true, false} {
		m := newCheckedCopy(t)
		writeAt(t, m.source+"/large", 0, randomBytes(9, yieldBytes+checkReadBytes))
		awaitClockTick()
		m.options.Checksums = hadChecksums
		m.round(t, true)
		m.options.Checksums = true
		rounds := 0
		damage, err := m.checked().Check(t.Context(), CheckOptions{Hold: holdNothing, Yield: func() {
			rounds++
			writeAt(t, m.source+"/large", 0, []byte("already read"))
			writeAt(t, m.source+"/large", yieldBytes+1, []byte("not yet read"))
			must(t, os.RemoveAll(m.source+"/dir"))
			m.round(t, true)
		}})
		if err != nil || damage.Found() || rounds != 1 {
			t.Fatalf("the check found %#v, %v during %d rounds; want nothing during one", damage, err, rounds)
		}
		m.wantExactList(t)
	}
}

func TestStoredStreamIsChecked(t *testing.T) {
	m := newTestCopy(t)
	_, err := m.checked().StoreStream(strings.NewReader("content"), "dump", 0, func(int64) {})
	must(t, err)
	writeAt(t, m.target+"/dump", 0, []byte("C"))
	m.wantDamage(t, "dump")
	writeAt(t, m.target+"/dump", 0, []byte("c"))
	m.wantDamage(t)
}

func FuzzParseEntries(f *testing.F) {
	var seed listWriter
	must(f, seed.add([]byte("dir/a"), fileSum{1, 2, sumKnown}))
	must(f, seed.add([]byte("dir/b"), fileSum{3, 4, sumFresh}))
	f.Add(seed.buffer)
	f.Fuzz(func(t *testing.T, input []byte) {
		err := parseEntries(bytes.NewReader(input), func(path []byte, sum fileSum) error {
			if len(path) == 0 || len(path) > len(input) || sum.size < 0 {
				t.Fatalf("entry = %q, %+v; want a path from the input, and a size", path, sum)
			}
			return nil
		})
		if err != nil && err != errDamagedList {
			t.Fatalf("error = %v, want errDamagedList", err)
		}
	})
}
