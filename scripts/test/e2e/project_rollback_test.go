package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// releaseFile takes a version, and the keys of web that differ between versions.
const releaseFile = `name: shop
services:
  worker:
    image: IMAGE
    environment: {VERSION: %s}
    expose: [8000]
    x-orch: {rollout: {steady: 1s, healthy_within: 5m}}
  web:
    image: IMAGE
    expose: [8000]
    volumes: ["data:/data"]
    %s
volumes: {data: }
x-orch: {backup: {every: 24h}}
`

const (
	workingWeb = "x-orch: {hosts: [web.test], rollout: {steady: 1s, healthy_within: 5m}}"
	// crashingWeb migrates the data, and then exits instead of serving.
	crashingWeb = `command: [list]
    x-orch:
      hosts: [web.test]
      before: [/notes, add, migrated]
      health: {start_timeout: 2s}
      rollout: {steady: 1s, healthy_within: 2s}`
)

var dataRollbackCommand = regexp.MustCompile(`orchctl (rollback -p shop --with-data --to \d+)`)

// TestFailedMigrationIsUndone follows the commands that orchctl prints, from a failed release to the data from
// before its migration, and back.
func TestFailedMigrationIsUndone(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root can read the volumes")
	}
	runParallel(t)
	dir := t.TempDir()
	repository := testutil.ResticRepository(t, filepath.Join(dir, "repository"))
	password := filepath.Join(dir, "password")
	c := newVolumeCluster(t, 2, testdataImage(t, "notes"))
	c.must(os.WriteFile(password, []byte(testutil.ResticPassword), 0o600))
	c.ctl("backup", "init", repository, "--password-file", password)
	if out, err := c.release("one", workingWeb, "--wait", "5m"); err != nil {
		t.Fatalf("the first release: %v\n%s", err, out)
	}
	c.addNote("web", "before")

	out, err := c.release("two", crashingWeb, "--atomic", "--why", "a migration")
	if err == nil || !strings.Contains(out, "the data were not rolled back") {
		t.Fatalf("apply --atomic returned %v, want an error that says that the data stay", err)
	}
	c.expectTexts("get -p shop worker", "VERSION: one")
	c.wantNotes("web", "before", "migrated")
	command := make(chan string, 1)
	go func(node *testcluster.Node) {
		out, err := node.Ctl(c.ctx, "run", "-p", "shop", "web", "--", "/notes", "hold", "after")
		command <- fmt.Sprint(out, err)
	}(c.via)
	testutil.WaitFor(t, "the command has added its note", func() bool {
		return strings.Contains(c.ctl("exec", "-p", "shop", "web", "--", "/notes", "list"), "after")
	})
	failed := c.deployments()[0]
	if failed.Number != 2 || failed.Outcome != "failed" || !failed.Migrated || failed.Checkpoint.Name == "" {
		t.Fatalf("the latest deployment = %+v, want number 2, failed, with a migration and a checkpoint", failed)
	}
	c.expectTexts("history -p shop", "a migration", "failed", failed.Checkpoint.Name)

	c.via = c.Nodes[1]
	undo := c.runPrintedRollback(out)
	if out := <-command; !strings.Contains(out, "the command was stopped, because") {
		t.Errorf("orchctl run printed %q, want that the rollback has stopped it", out)
	}
	c.wantNotes("web", "before")
	c.addNote("web", "again")
	c.runPrintedRollback(out)
	c.wantNotes("web", "before", "again")

	c.runPrintedRollback(undo)
	c.wantNotes("web", "before", "migrated", "after")
	if all := c.deployments(); len(all) != 4 || all[0].Outcome != "good" || all[1].Outcome != "good" {
		t.Errorf("deployments = %+v, want two releases and two good rollbacks", all)
	}

	c.expectTexts("volume restore data --as old --from "+failed.Checkpoint.Name, "ready on")
	c.wantNotesOnDisk(c.owner("old"), "old", "before\n")
}

// release applies releaseFile.
func (c *cluster) release(version, web string, flags ...string) (string, error) {
	c.t.Helper()
	file, err := c.WriteSpec("shop", strings.ReplaceAll(fmt.Sprintf(releaseFile, version, web), "IMAGE", c.image))
	c.must(err)
	out, err := c.via.Ctl(c.ctx, append([]string{"apply", "--yes", "-f", file}, flags...)...)
	c.t.Logf("orchctl apply %s\n%s", strings.Join(flags, " "), out)
	return out, err
}

// runPrintedRollback runs the last rollback with data that a text quotes, and returns its output.
func (c *cluster) runPrintedRollback(text string) string {
	c.t.Helper()
	found := dataRollbackCommand.FindAllStringSubmatch(text, -1)
	if found == nil {
		c.t.Fatalf("want a rollback with data in:\n%s", text)
	}
	command := found[len(found)-1][1]
	out := c.ctl(strings.Fields(command + " --yes")...)
	c.t.Logf("orchctl %s\n%s", command, out)
	testutil.WaitFor(c.t, "the rollback is good", func() bool { return c.deployments()[0].Outcome == "good" })
	return out
}

type deploymentEntry struct {
	Number     int
	Outcome    string
	Progress   string
	Migrated   bool
	Checkpoint struct{ Name, Status string }
}

// deployments returns those of the project shop, newest first.
func (c *cluster) deployments() (all []deploymentEntry) {
	c.t.Helper()
	c.must(json.Unmarshal([]byte(c.ctl("history", "-p", "shop", "-o", "json")), &all))
	return all
}
