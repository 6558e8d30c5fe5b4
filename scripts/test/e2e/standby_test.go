package e2e

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// standbyCopy is a copy that 'orchctl volume backup' has made.
type standbyCopy struct {
	fsm.StandbyCopy
	backup string // its ID in the repository, if there is one
	c      *cluster
}

func (c *cluster) backUp(volume string) standbyCopy {
	c.t.Helper()
	out := c.ctl("volume", "backup", volume, "-o", "json")
	var result struct {
		Results []testcluster.BackupProgress
	}
	if err := json.Unmarshal([]byte(out[max(0, strings.Index(out, "{")):]), &result); err != nil || len(result.Results) != 1 {
		c.t.Fatalf("volume backup printed %s: %v", out, err)
	}
	return standbyCopy{result.Results[0].Copy, result.Results[0].Backup, c}
}

// paths returns the file of a volume in this copy's slot, if it exists.
func (s standbyCopy) paths(volume, file string) []string {
	s.c.t.Helper()
	paths, err := filepath.Glob(filepath.Join(s.c.node(s.Node).VolumeDir(), ".standby/*", s.Node, volume, strconv.Itoa(s.Slot), volume, file))
	s.c.must(err)
	return paths
}

func (s standbyCopy) lines(volume, file string) []string {
	s.c.t.Helper()
	paths := s.paths(volume, file)
	if len(paths) != 1 {
		s.c.t.Fatalf("copy %+v has %d files %s of volume %s, want 1", s.StandbyCopy, len(paths), file, volume)
	}
	content, err := os.ReadFile(paths[0])
	s.c.must(err)
	return strings.Fields(string(content))
}

// Each method copies to another node. A pause fails no request, a failed copy leaves the last good
// one alone, and a copy that is deleted or drained is replaced.
func TestStandbyCopies(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can read the copies")
	}
	runParallel(t)
	useRaceDetector(t)
	c := newVolumeCluster(t, 3, testdataImage(t, "notes"))
	c.apply(notesSpec("paused", "volumes: [{name: paused, target: /data, backup: {}}, {name: extra, target: /extra, backup: {}}]"))
	c.apply(notesSpec("stopped", "volumes: [{name: stopped, target: /data, backup: {quiesce: stop}}]"))
	c.apply(notesSpec("dumped", "volumes: [{name: dumped, target: /data, backup: {dump: [/notes, list]}}]"))
	c.expectRejected("no such volume", "volume", "backup", "other")

	copyWhilePaused(c)

	c.addNote("stopped", "first")
	if last := c.backUp("stopped"); !slices.Equal(last.lines("stopped", "notes"), []string{"first"}) || last.FreezeMS == 0 {
		t.Errorf("copy = %+v with %q, want the note and a freeze", last.StandbyCopy, last.lines("stopped", "notes"))
	}
	c.wantNotes("stopped", "first")

	c.addNote("dumped", "first")
	good := c.backUp("dumped")
	c.must(os.Remove(filepath.Join(c.owner("dumped").VolumeDir(), "dumped/notes")))
	c.expectRejected("wrote nothing", "volume", "backup", "dumped")
	if got := good.lines("dumped", fsm.DumpFile); !slices.Equal(got, []string{"first"}) {
		t.Errorf("last good dump = %q, want the note", got)
	}
}

func copyWhilePaused(c *cluster) {
	t := c.t
	c.addNote("paused", "0")
	owner, containers := c.owner("paused"), c.containers("paused")
	c.must(os.WriteFile(filepath.Join(owner.VolumeDir(), "extra/file"), []byte("together"), 0o600))
	writer := c.startWriter(func(ctx context.Context, number int) error {
		_, err := requestNotes(ctx, c.HTTP, publicAddr(c.via), "paused", strconv.Itoa(number))
		if err != nil && ctx.Err() == nil {
			t.Errorf("write %d: %v", number, err)
		}
		return err
	})
	var last standbyCopy
	for round := range 3 {
		acknowledged, previous := writer.awaitMore(), last
		last = c.backUp("paused")
		stored := last.lines("paused", "notes")
		if lost := slices.DeleteFunc(acknowledged, func(n string) bool { return slices.Contains(stored, n) }); len(lost) > 0 {
			t.Errorf("copy %d lacks the writes %v", round, lost)
		}
		if last.Node == owner.ID || round > 0 && (last.Node != previous.Node || last.Slot == previous.Slot) {
			t.Errorf("copy = %+v after %+v, want the other slot of one node other than %s", last.StandbyCopy, previous.StandbyCopy, owner.ID)
		}
		t.Logf("paused for %d ms", last.FreezeMS)
	}
	if got := last.lines("extra", "file"); !slices.Equal(got, []string{"together"}) {
		t.Errorf("the volume that is mounted with it has %q", got)
	}
	if now := c.containers("paused"); !slices.Equal(now, containers) {
		t.Errorf("containers = %v, want still %v", now, containers)
	}

	c.must(os.Rename(filepath.Dir(last.paths("paused", ".")[0]), filepath.Join(c.Dir, "lost-copy")))
	c.awaitOutput("does not have its standby copy", "events")
	last = c.backUp("paused")
	c.ctl("node", "drain", last.Node)
	c.await("the drained node has deleted its copy", func() error {
		if paths := last.paths("paused", "notes"); len(paths) > 0 {
			return fmt.Errorf("it has %v", paths)
		}
		return nil
	})
	c.ctl("node", "undrain", last.Node)
}

// Without another location, the copy is made on the volume's own disk.
func TestStandbyCopyOnOneNode(t *testing.T) {
	skipUnlessBackupChaos(t)
	runParallel(t)
	c := newVolumeCluster(t, 1, testdataImage(t, "notes"))
	c.apply(notesSpec("store", "volumes: [{name: store, target: /data, backup: {}}]"))
	c.addNote("store", "first")
	c.owner("store")
	c.ctl("volume", "backup", "store", "--wait", "0")
	c.via.Kill()
	c.must(c.via.Start(c.ctx))
	c.awaitOutput("on the same disk", "volume", "backup", "store")
	if got := c.backUp("store").lines("store", "notes"); !slices.Equal(got, []string{"first"}) {
		t.Errorf("copy has %q, want the note", got)
	}
}

// TestMeasureFreeze prints how long a container is paused for the copy of a 1 GiB volume in 1,000
// files. Ten of them are rewritten just before each copy, too recently for their times to be trusted,
// so the last round reads them again.
func TestMeasureFreeze(t *testing.T) {
	runAlone(t, isBenchmark)
	if os.Getenv("BENCH_FREEZE") == "" {
		testutil.NotApplicable(t, "run 'make bench-freeze'")
	}
	const files, changed, runs = 1000, 10, 5
	disk := t.TempDir() // the nodes' own directories may be on tmpfs, where every file is read in each round
	c := newVolumeCluster(t, 2, testdataImage(t, "notes"), func(n *testcluster.Node) { n.VolumeDisk = filepath.Join(disk, n.ID) })
	c.apply(notesSpec("store", "volumes: [{name: store, target: /data, backup: {every: 24h}}]"))
	c.addNote("store", "first")
	dir, content := filepath.Join(c.owner("store").VolumeDir(), "store"), make([]byte, 1<<30/files)
	rewrite := func(from, count int) {
		for i := range count {
			rand.Read(content)
			c.must(os.WriteFile(filepath.Join(dir, strconv.Itoa(from+i)), content, 0o600))
		}
	}
	rewrite(0, files)
	t.Logf("first copies into each slot: paused for %d and %d ms", c.backUp("store").FreezeMS, c.backUp("store").FreezeMS)
	var freezes []time.Duration
	for run := range runs {
		rewrite(run*changed, changed)
		freezes = append(freezes, time.Duration(c.backUp("store").FreezeMS)*time.Millisecond)
	}
	slices.Sort(freezes)
	t.Logf("1 GiB in %d files, %d changed: paused for %s (median; all: %v)", files, changed, freezes[runs/2], freezes)
}
