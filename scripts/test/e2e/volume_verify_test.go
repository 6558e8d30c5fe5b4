package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// verifiedSpec dumps one file. Its verification checks its own container, hangs while the dump says
// so, and passes only on a good dump.
const verifiedSpec = `name: store
image: IMAGE
user: "1000"
command: [sh, -c, "test -e /data/row || echo bad >/data/row; trap exit TERM; sleep 3600 & wait"]
health: {type: none}
rollout: {steady: 1s}
env: {GOOD: good}
secrets: {word: correct-horse}
files: [{target: /etc/app/file, content: text}]
volumes:
  - {name: other, target: /other}
  - name: store
    target: /data
    backup:
      dump: [sh, -c, "cat /data/row; echo ${secret:word}"]
      verify:
        - sh
        - -ec
        - |
          test "$(id -u) $(ls /sys/class/net) $(cat /etc/app/file)" = "1000 lo text"
          test ! -e /other
          grep -q ${secret:word} /data/dump
          touch /data/loaded
          if grep -q hang /data/dump; then sleep 3600; fi
          grep -q $GOOD /data/dump || { cat /data/dump; exit 3; }
`

// TestBackupsAreVerified follows the verification of a bad dump, one whose orchd is killed, and
// those of a good standby copy and backup.
func TestBackupsAreVerified(t *testing.T) {
	runParallel(t)
	c := newVolumeCluster(t, 2, busyboxImage(t))
	if plan := c.apply(verifiedSpec); !strings.Contains(plan, "dumped every 1h") {
		t.Errorf("plan = %q, want it to describe the backup", plan)
	}
	c.via = c.owner("store")
	verifier := c.others(c.via)[0]
	scratch := filepath.Join(verifier.VolumeDir(), ".verify", verifier.ID)
	backUp := func(row string) {
		c.ctl("exec", "store", "--", "sh", "-c", "echo "+row+" >/data/row")
		c.ctl("volume", "backup", "store")
	}

	c.awaitOutput("has no successful verification; the last attempt failed: the command exited with code 3: bad (secret)", "status")
	c.expectRejected("exited with code 3", "volume", "verify", "store")
	c.expectRejected("has no backup", "volume", "verify", "other")

	backUp("hang")
	c.ctl("volume", "verify", "store", "--wait", "0")
	c.await("the command runs", func() error {
		_, err := os.Stat(filepath.Join(scratch, "store", "loaded"))
		return err
	})
	filter := c.dockerFilter("orch.verify")
	backUp("good")
	verifier.Kill()
	c.must(verifier.Start(c.ctx))
	c.awaitOutput("store: the standby copy of", "events")

	if _, err := exec.LookPath("restic"); err != nil {
		testutil.Missing(t, "the rest needs restic: apt install restic")
	}
	c.ctl("backup", "init", filepath.Join(t.TempDir(), "repository"))
	c.awaitOutput(`"newest"`, "backup", "status", "-o", "json")
	c.ctl("volume", "verify", "store")
	c.awaitOutput("store: backup ", "events")

	if out := c.ctl("volume", "ls"); !regexp.MustCompile(`(?m)^store .* \d+[sm] ago +\d+[sm] ago +\d+[sm] ago +ready`).MatchString(out) {
		t.Errorf("volume ls = %q, want the ages of the copy and the verification", out)
	}
	if out, _ := c.via.Ctl(c.ctx, "status"); strings.Contains(out, "verification") || !strings.Contains(out, "no backup of volume other") {
		t.Errorf("status = %q, want no failed verification, and a note on the other volume", out)
	}
	c.await("the containers and data of the verifications are gone", func() error {
		left, err := testcluster.Docker(c.ctx, append([]string{"ps", "-aq"}, filter...)...)
		if _, statErr := os.Stat(scratch); err == nil && (left != "" || statErr == nil) {
			err = fmt.Errorf("containers = %q, directory exists = %t", left, statErr == nil)
		}
		return err
	})
}
