package e2e

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The health command repeats its argument when it fails, as does the engine for a missing program.
const secretsProject = `services:
  db:
    image: IMAGE
    entrypoint: [/bin/sh, -c, 'echo "$$1" > /tmp/got; exec /bin/sh /start', sh]
    command: ["--key=${FROM_FILE}"]
    tmpfs: [/tmp]
    healthcheck:
      test: [CMD, /bin/sh, -c, 'read got < /tmp/got; echo "checked $$0"; test "$$got" = "--key=$$0" -a ! -e /tmp/sick', "${FROM_FILE}"]
      interval: 1s
      retries: 1
    x-orch:
      before: [/bin/sh, -c, 'test $${#0} = 12', "${FROM_FILE}"]
      task_entrypoint: [""] # the service's ignores the command, and starts the server
      rollout: {steady: 1s}
`

func TestSecretArgumentsReachOnlyTheContainer(t *testing.T) {
	runParallel(t)
	const password = "hunter2-zq81"
	c := newVolumeCluster(t, 1, postgresImage(t))
	dir := t.TempDir()
	c.must(os.WriteFile(filepath.Join(dir, ".env"), []byte("FROM_FILE="+password+"\n"), 0o600))
	apply := func(text string) string {
		file := filepath.Join(dir, "compose.yaml")
		c.must(os.WriteFile(file, []byte(strings.ReplaceAll(text, "IMAGE", c.image)), 0o600))
		return c.ctl("apply", "--yes", "--wait", "0", "-f", file)
	}
	shown := apply(secretsProject)
	waitForRevision(t, stepContext(t, c.ctx, volumeWait), c.via, "db", 1, "good")
	if got := c.runScript("exec", `read got < /tmp/got; echo "$got"; export`); !strings.HasPrefix(got, "--key="+password) || strings.Count(got, password) != 1 {
		t.Errorf("argument and environment are %q, want the password in the argument only", got)
	}
	for _, text := range []string{secretsProject, c.ctl("get", "db")} {
		if plan := apply(text); !strings.Contains(plan, "nothing changes") {
			t.Errorf("applying the same spec again changed something:\n%s\n%s", text, plan)
		}
	}

	c.runScript("exec", ": > /tmp/sick")
	shown += apply("name: other\nservices: {broken: {image: IMAGE, entrypoint: ['/${FROM_FILE}']}}\n")
	// The output of a failed run goes into the log of a CI job.
	migration, err := c.WriteSpec("migration", "name: migration\nimage: "+c.image+"\nrun_once: true\nsecret_env: {PW: migrate-pw}\n"+
		`entrypoint: [/bin/sh, -c, 'printf "\033[2Jdenied $PW\n"; exit 1']`)
	c.must(err)
	c.expectRejected("migration/1 | denied (secret)", "apply", "--yes", "--wait", "50s", "-f", migration)
	c.awaitOutput("checked (secret)", "events")
	c.awaitOutput("/(secret)", "events")
	for _, command := range []string{"get", "ps", "status", "events"} {
		shown += c.ctl(command)
	}
	if strings.Contains(shown, password) {
		t.Errorf("orchctl shows the password:\n%s", shown)
	}
	searched := 0
	c.must(filepath.WalkDir(c.Dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return nil // the node is running, so files come and go
		}
		content, _ := os.ReadFile(name)
		if bytes.Contains(content, []byte("${secret:argument-1}")) {
			searched++
		}
		if bytes.Contains(content, []byte(password)) {
			t.Errorf("%s contains the password", name)
		}
		return nil
	}))
	if searched == 0 {
		t.Errorf("no file under %s contains the spec, so the Raft log was not searched", c.Dir)
	}
}
