package e2e

import (
	"strings"
	"testing"
)

// TestVariablesThatAreSetByCommand follows a variable from 'env set' to 'env unset'.
func TestVariablesThatAreSetByCommand(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 1, testdataImage(t, "notes"))
	release := func(version string) {
		t.Helper()
		file, err := c.WriteSpec("shop", `name: shop
services:
  web:
    image: `+c.image+`
    expose: [8000]
    environment: {NOTES_URL: file, VERSION: `+version+`}
    volumes: ["data:/data"]
    x-orch: {hosts: [web.test], before: [/notes, add, `+version+`], rollout: {steady: 1s, healthy_within: 5m}}
volumes: {data: }
`)
		c.must(err)
		c.ctl("apply", "--yes", "--wait", "5m", "-f", file)
	}
	wantVariable := func(name, value string) {
		t.Helper()
		c.expectTexts("exec -p shop web -- /notes env "+name, name+"="+value+".")
	}

	release("one")
	c.expectTexts("env set -p shop NOTES_URL=first-s3cret", "overrides the file's NOTES_URL")
	wantVariable("NOTES_URL", "first-s3cret")
	release("two")
	wantVariable("NOTES_URL", "first-s3cret")
	c.expectTexts("env set -p shop NOTES_URL=second-s3cret")
	c.expectTexts("rollback -p shop --yes --wait 5m")
	wantVariable("VERSION", "one")
	wantVariable("NOTES_URL", "second-s3cret")

	out, err := c.via.Ctl(c.ctx, "env", "set", "-p", "shop", "NOTES_URL=invalid-s3cret")
	t.Log(out)
	if err == nil || strings.Contains(out, "s3cret") || !strings.Contains(out, "cannot connect to (secret)") ||
		!strings.Contains(out, "the earlier values return in") {
		t.Fatalf("a bad value returned %v, want a failure with the masked output, and the earlier values", err)
	}
	waitForRevision(t, stepContext(t, c.ctx, volumeWait), c.via, "web", 7, "good")
	wantVariable("NOTES_URL", "second-s3cret")
	if shown := c.ctl("env", "ls") + c.ctl("events") + c.ctl("describe", "web"); strings.Contains(shown, "s3cret") {
		t.Errorf("orchctl shows a value:\n%s", shown)
	}

	c.expectTexts("env unset -p shop NOTES_URL", "the file still sets NOTES_URL")
	wantVariable("NOTES_URL", "file")
	c.wantNotes("web", "one", "two")

	c.expectTexts("env rollback -p shop", "NOTES_URL rolled back")
	c.expectTexts("down -p shop --yes", "keep variable NOTES_URL")
	release("three")
	wantVariable("NOTES_URL", "second-s3cret")
}
