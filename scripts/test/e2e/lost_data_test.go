package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// notesImageWithVolume returns an image of testdata/notes whose /data is a VOLUME that starts with a file.
func notesImageWithVolume(t *testing.T) string {
	base := testdataImage(t, "notes")
	return sharedImage(t, "notes-with-volume", func(dir, image string) error {
		dockerfile := fmt.Appendf(nil, "FROM %s\nCOPY Dockerfile /data/\nVOLUME /data\n", base)
		if err := os.WriteFile(filepath.Join(dir, "Dockerfile"), dockerfile, 0o600); err != nil {
			return err
		}
		return runBuild(dir, "docker", "build", "-q", "-t", image, ".")
	})
}

// TestDataInAnImageVolumeSurvivesUpdatesAndDrains follows the advice of a drain that has stopped for such data.
func TestDataInAnImageVolumeSurvivesUpdatesAndDrains(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can read the volumes")
	}
	runParallel(t)
	c := newVolumeCluster(t, 2, notesImageWithVolume(t))
	const single = "user: '0'\nscale: {max: 1}"
	c.apply(notesSpec("unused", single))
	c.apply(notesSpec("store", single))
	c.awaitHealthy("unused", 1)
	home := c.node(c.awaitHealthy("store", 1)[0].Node)

	c.addNote("store", "first")
	c.awaitOutput("image_data", "ps", "store", "-o", "json")
	c.apply(notesSpec("store", single, "env: {VERSION: two}"))
	c.awaitHealthy("store", 1, home)
	c.wantNotes("store", "first")
	if out := c.ctl("ps", "unused", "-o", "json"); strings.Contains(out, "image_data") {
		t.Errorf("the files of the image count as data:\n%s", out)
	}

	c.expectRejected("VOLUME of the image: store/1 (/data)", "node", "drain", home.ID, "--wait", "10s")
	c.wantNotes("store", "first")

	c.apply(notesSpec("store", single, "volumes: [{name: store, target: /data}]"))
	c.await("the drain has moved store", func() error {
		rows, err := c.rows("store")
		if err == nil && (len(rows) != 1 || rows[0].Node == home.ID || !rows[0].Status) {
			err = fmt.Errorf("containers = %+v", rows)
		}
		return err
	})
	c.wantNotes("store", "first")
}

// TestLastDumpSurvivesAbandonedData loses a volume whose dump nobody has saved.
func TestLastDumpSurvivesAbandonedData(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can read the copies")
	}
	runParallel(t)
	c := newVolumeCluster(t, 2, testdataImage(t, "notes"))
	c.apply(notesSpec("db", "volumes: [{name: db, target: /data, backup: {dump: [/notes, list]}}]"))
	c.addNote("db", "precious")
	last := c.backUp("db")

	out := c.ctl("volume", "move", "db", last.Node, "--abandon-data", "--yes")
	place := regexp.MustCompile(`goes to (\S+) in the volume directory of ` + last.Node).FindStringSubmatch(out)
	if place == nil {
		t.Fatalf("volume move does not say where the standby copy goes:\n%s", out)
	}

	c.awaitHealthy("db", 1, c.node(last.Node))
	c.addNote("db", "new")
	for range 3 {
		c.backUp("db")
	}

	c.await("the last dump is set aside", func() error {
		files, _ := filepath.Glob(filepath.Join(c.node(last.Node).VolumeDir(), place[1], fsm.DumpFile))
		if len(files) != 1 {
			return fmt.Errorf("files = %q, want one", files)
		}
		if dump, err := os.ReadFile(files[0]); string(dump) != "precious\n" {
			return fmt.Errorf("dump = %q, %v; want the abandoned note", dump, err)
		}
		return nil
	})
}

// TestDataReturnAfterDownAndABadMigration takes the way back that remains after 'down'.
func TestDataReturnAfterDownAndABadMigration(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can read the volumes")
	}
	runParallel(t)
	dir := t.TempDir()
	repository := testutil.ResticRepository(t, filepath.Join(dir, "repository"))
	password := filepath.Join(dir, "password")
	c := newVolumeCluster(t, 1, testdataImage(t, "notes"))
	c.must(os.WriteFile(password, []byte(testutil.ResticPassword), 0o600))
	c.ctl("backup", "init", repository, "--password-file", password)
	_, err := c.release("one", workingWeb)
	c.must(err)
	c.addNote("web", "before")

	c.ctl("down", "-p", "shop", "--yes")
	_, err = c.release("two", "x-orch: {hosts: [web.test], before: [/notes, add, migrated], rollout: {steady: 1s}}")
	c.must(err)
	c.wantNotes("web", "before", "migrated")

	checkpoint := c.deployments()[0].Checkpoint.Name
	c.expectRejected("--from "+checkpoint, "rollback", "-p", "shop", "--with-data", "--to", "1", "--yes")
	c.awaitOutput(checkpoint, "volume", "backups", "data")
	c.ctl("down", "-p", "shop", "--yes")
	c.ctl("volume", "restore", "data", "-p", "shop", "--from", checkpoint, "--yes")
	_, err = c.release("one", workingWeb)
	c.must(err)
	c.wantNotes("web", "before")
}
