package e2e

import (
	"crypto/rand"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func newRestoreCluster(t *testing.T) *cluster {
	skipUnlessBackupChaos(t)
	runParallel(t)
	return newVolumeCluster(t, 3, testdataImage(t, "notes"))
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
	owner, first := c.owner("store"), c.backUp("store").backup
	c.addNote("store", "second")
	c.backUp("store")
	c.addNote("store", "third")

	c.expectRejected("--yes", "volume", "restore", "store")
	c.expectRejected("volume backups store", "volume", "restore", "store", "--from", "ffffffff", "--yes")
	c.expectRejected("that volume exists", "volume", "restore", "store", "--as", "extra")
	c.expectTexts("volume restore store --from "+first+" --as old", "s old", "ready on")
	c.wantNotesOnDisk(c.owner("old"), "old", "first\n")
	c.wantNotes("store", "first", "second", "third")
	c.expectTexts("volume restore store --yes", "restores volume extra on "+owner.ID, "kept for a day")
	c.wantNotes("store", "first", "second")
	c.wantSetAside(owner, "store_*_replaced", "first\nsecond\nthird\n")

	c.addNote("dumped", "row")
	dump := c.backUp("dumped").backup
	c.expectRejected("--stdout", "volume", "restore", "dumped", "--yes")
	c.expectRejected("not a dump", "volume", "restore", "store", "--stdout")
	c.expectTexts("volume restore dumped --stdout", "standby copy", "\nrow\n")
	c.expectTexts("volume restore dumped --stdout --from "+dump, "\nrow\n")
	c.expectTexts("volume restore dumped --as sql", "one file")

	fresh := newVolumeCluster(t, 1, c.image)
	fresh.ctl(initBackups...)
	fresh.expectTexts("volume restore store --from "+first, "ready on")
	fresh.apply(store)
	fresh.wantNotes("store", "first")
	fresh.backUp("extra")
	fresh.expectRejected("from another cluster", "volume", "restore", "extra", "--yes")
	fresh.expectTexts("volume restore store --yes --from "+c.backUp("store").backup, "extra is mounted together with store")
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
	c.expectTexts("volume restore store --yes", "only cut off", "until you delete them")
	c.wantNotes("store", "copied")
	current, others := c.containers("store"), c.others()
	for _, n := range others {
		n.Kill()
	}
	c.must(old.Start(c.ctx))
	c.via = old
	// Until then, it refuses connections, and its API waits for a leader.
	c.await("the old owner serves from its saved state", func() error {
		conn, err := net.Dial("tcp", publicAddr(old))
		if err == nil {
			conn.Close()
		}
		return err
	})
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
