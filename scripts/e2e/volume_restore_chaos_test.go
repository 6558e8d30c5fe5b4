package e2e

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testcluster"
)

func newRestoreCluster(t *testing.T) *volumeCluster {
	if os.Getenv("CHAOS_RESTORES") == "" {
		t.Skip("takes minutes: run make chaos-restores")
	}
	if _, err := exec.LookPath("restic"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and the package restic")
	}
	return newVolumeCluster(t, 3, testdataImage(t, "notes"))
}

// wantOutput runs a command that must print all of the texts.
func (c *volumeCluster) wantOutput(command string, texts ...string) {
	c.t.Helper()
	out := c.ctl(strings.Fields(command)...)
	c.t.Logf("orchctl %s\n%s", command, out)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			c.t.Fatalf("orchctl %s does not print %q", command, text)
		}
	}
}

// storeBackup backs up a volume, and returns the ID of that backup.
func (c *volumeCluster) storeBackup(volume string) (id string) {
	c.t.Helper()
	at := c.backUp(volume).At
	c.await("the copy of "+volume+" is in the repository", func() error {
		out, err := c.via.Ctl(c.ctx, "volume", "backups", volume, "-o", "json")
		var list struct {
			Backups []struct {
				ID   string
				Time time.Time
			}
		}
		if err = errors.Join(err, json.Unmarshal([]byte(out), &list)); err != nil || len(list.Backups) == 0 || list.Backups[0].Time.Unix() < at/1000 {
			return errors.Join(err, errors.New(out))
		}
		id = list.Backups[0].ID
		return nil
	})
	return id
}

func TestRestoreFromEachSource(t *testing.T) {
	c := newRestoreCluster(t)
	password := filepath.Join(c.Dir, "password")
	c.must(os.WriteFile(password, []byte(rand.Text()), 0o600))
	initBackups := []string{"backup", "init", filepath.Join(c.Dir, "repository"), "--password-file", password}
	store := notesSpec("store", "volumes: [{name: store, target: /data, backup: {}}, {name: extra, target: /extra, backup: {}}]")
	c.apply(store)
	c.apply(notesSpec("dumped", "volumes: [{name: dumped, target: /data, backup: {dump: [/notes, list]}}]"))
	c.expectRejected("no backup repository", "volume", "restore", "unknown")
	c.ctl(initBackups...)
	c.addNote("store", "first")
	owner, first := c.owner("store"), c.storeBackup("store")
	c.addNote("store", "second")
	c.storeBackup("store")
	c.addNote("store", "third")

	c.expectRejected("--yes", "volume", "restore", "store")
	c.expectRejected("volume backups store", "volume", "restore", "store", "--from", "ffffffff", "--yes")
	c.expectRejected("that volume exists", "volume", "restore", "store", "--as", "extra")
	c.wantOutput("volume restore store --from "+first+" --as old", "s old", "ready on")
	c.wantNotesOnDisk(c.owner("old"), "old", "first\n")
	c.wantNotes("store", "first", "second", "third")
	c.wantOutput("volume restore store --yes", "restores volume extra on "+owner.ID, "kept for a day")
	c.wantNotes("store", "first", "second")
	c.wantSetAside(owner, "store_*_replaced", "first\nsecond\nthird\n")

	c.addNote("dumped", "row")
	dump := c.storeBackup("dumped")
	c.expectRejected("--stdout", "volume", "restore", "dumped", "--yes")
	c.expectRejected("not a dump", "volume", "restore", "store", "--stdout")
	c.wantOutput("volume restore dumped --stdout", "standby copy", "\nrow\n")
	c.wantOutput("volume restore dumped --stdout --from "+dump, "\nrow\n")
	c.wantOutput("volume restore dumped --as sql", "one file")

	fresh := newVolumeCluster(t, 1, c.image)
	fresh.ctl(initBackups...)
	fresh.wantOutput("volume restore store --from "+first, "ready on")
	fresh.apply(store)
	fresh.wantNotes("store", "first")
	fresh.backUp("extra")
	fresh.expectRejected("from another cluster", "volume", "restore", "extra", "--yes")
	fresh.wantOutput("volume restore store --yes --from "+c.storeBackup("store"), "extra is mounted together with store")
	fresh.wantNotes("store", "first", "second")
}

// The old owner boots alone, with a table in which it has the volume and its container.
func TestOldOwnerBootsWithoutQuorum(t *testing.T) {
	c := newRestoreCluster(t)
	c.apply(notesSpec("store", "volumes: [{name: store, target: /data, backup: {}}]"))
	c.addNote("store", "copied")
	c.backUp("store")
	old := powerOffOwner(c, "late")
	c.awaitOutput("orchctl volume restore store", "status")
	c.wantOutput("volume restore store --yes", "only cut off", "until you delete them")
	c.wantNotes("store", "copied")
	current, others := c.containers("store"), c.others()
	for _, n := range others {
		n.Kill()
	}
	c.must(old.Start(c.ctx))
	c.via = old
	for range 2 { // each request is held until the proxy gives up
		if notes, err := requestNotes(c.ctx, c.HTTP, publicAddr(old), "store", ""); err == nil {
			t.Fatalf("the old owner serves %q", notes)
		}
	}
	if now := c.containers("store"); !slices.Equal(now, current) {
		t.Fatalf("containers = %v, want only the new owner's %v", now, current)
	}
	for _, n := range others {
		c.must(n.Start(c.ctx))
	}
	c.wantNotes("store", "copied")
	c.awaitDirectories("store", c.owner("store"))
	c.wantSetAside(old, "store_*_kept", "copied\nlate\n")
}

// Each node is killed in each phase of a restore. The volume has either its old data or all of the
// restored data afterwards, and never two containers.
func TestRestoreSurvivesKilledNodes(t *testing.T) {
	c := newRestoreCluster(t)
	checkOneContainer := c.watchOneContainer("store")
	c.apply(notesSpec("store", "grace: 60s", "volumes: [{name: store, target: /data, backup: {}}]"))
	c.addNote("store", "copied")
	const size = 128 << 20 // keeps the target staging for a moment
	large, err := os.Create(filepath.Join(c.owner("store").VolumeDir(), "store", "large"))
	c.must(err)
	_, err = io.CopyN(large, rand.Reader, size)
	c.must(errors.Join(err, large.Close()))
	notes := []string{"copied"}
	for _, phase := range []string{"staging", "stopping"} {
		for _, victim := range []string{"target", "owner", "standby", "cancel"} {
			owner, standby := c.owner("store"), c.node(c.backUp("store").Node)
			target, late := c.others(owner, standby)[0], phase+"-"+victim
			c.addNote("store", late)
			killed := map[string]*testcluster.Node{"target": target, "owner": owner, "standby": standby}[victim]
			c.via = c.others(killed)[0]
			before := c.awaitVolume("store", "is ready", func(v testcluster.Volume) bool { return v.Node == owner.ID })
			release := c.holdRestore(phase, owner, target)
			if killed == nil {
				c.ctl("volume", "restore", "store", "--cancel")
			} else {
				killed.Kill()
				c.must(killed.Start(c.ctx))
			}
			release()
			after := c.awaitVolume("store", "is not being restored", func(v testcluster.Volume) bool { return v.Message == "ready" })
			restored := after.Epoch != before.Epoch
			t.Logf("%s: restored = %t", late, restored)
			if !restored {
				notes = append(notes, late)
			}
			if restored && victim == "cancel" || !restored && late == "staging-target" {
				t.Fatalf("%s: restored = %t, want %t", late, restored, !restored)
			}
			c.awaitHealthy("store", 1, c.node(after.Node))
			c.wantNotes("store", notes...)
			if info, err := os.Stat(filepath.Join(c.node(after.Node).VolumeDir(), "store", "large")); err != nil || info.Size() != size {
				t.Fatalf("%s: the large file is incomplete: %v, %v", late, info, err)
			}
			c.awaitOutput("3 of 3", "status")
		}
	}
	checkOneContainer()
}

// holdRestore begins a restore and returns in that phase. The owner's container cannot stop until
// release is called.
func (c *volumeCluster) holdRestore(phase string, owner, target *testcluster.Node) (release func()) {
	c.t.Helper()
	hold, stopping := filepath.Join(owner.VolumeDir(), "store", "hold"), filepath.Join(owner.VolumeDir(), "store", "stopping")
	c.must(os.RemoveAll(stopping))
	c.must(os.WriteFile(hold, nil, 0o600))
	c.ctl("volume", "restore", "store", "--node", target.ID, "--yes", "--wait", "0")
	sign := map[string]string{"staging": filepath.Join(target.VolumeDir(), ".incoming/restore-*/store/*"), "stopping": stopping}[phase]
	c.await("the restore is "+phase, func() error {
		if found, err := filepath.Glob(sign); len(found) == 0 {
			return errors.Join(err, fmt.Errorf("%s does not exist", sign))
		}
		return nil
	})
	return func() { c.must(os.RemoveAll(hold)) }
}
