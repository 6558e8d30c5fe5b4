package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// The short interval of the dump is also that of the export.
const readBackSpec = `name: store
image: IMAGE
command: [sh, -c, "trap exit TERM; sleep 3600 & wait"]
health: {type: none}
rollout: {steady: 1s}
volumes:
  - {name: db, target: /data, backup: {read_back: off}}
  - {name: dumped, target: /dumped, backup: {dump: [echo, rows], read_back: 10s}}
`

// repairCommands returns the commands of "Damaged repository" in the manual.
func repairCommands(t *testing.T) []string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Damaged repository\n")
	section, _, _ = strings.Cut(section, "\n## ")
	return regexp.MustCompile(`(?m)^ {7}(for (?s:.*?)done)?.+`).FindAllString(section, -1)
}

// repairRepository follows the manual, and takes the IDs of the packs from restic's output as a reader would.
func (c *cluster) repairRepository(repository string, commands []string) {
	c.t.Helper()
	dir := c.t.TempDir()
	packID := regexp.MustCompile(`(?m)(?:^pack|want) ([0-9a-f]{64})`)
	mayFailOnce := map[string]bool{"restic check --read-data": true, "orchctl backup now": true}
	packs := map[string]bool{}
	run := func(command string) {
		var out []byte
		var err error
		c.await("the repository is not locked", func() error {
			cmd := exec.CommandContext(c.ctx, "sh", "-ec", command)
			cmd.Dir = dir
			cmd.Env = append(os.Environ(), "PATH="+c.Binaries.Dir+":"+os.Getenv("PATH"), "ORCH_ADDR="+c.via.Socket,
				"RESTIC_REPOSITORY="+repository, "RESTIC_PASSWORD="+testutil.ResticPassword, "RESTIC_CACHE_DIR="+dir)
			out, err = cmd.CombinedOutput()
			if strings.Contains(string(out), "already locked") {
				return errors.New(string(out))
			}
			return nil
		})
		c.t.Logf("$ %s\n%s", command, out)
		if !mayFailOnce[command] {
			c.must(err)
		}
		delete(mayFailOnce, command)
		for _, match := range packID.FindAllStringSubmatch(string(out), -1) {
			packs[match[1]] = true
		}
	}
	for _, command := range commands {
		if !strings.Contains(command, "PACK") {
			run(strings.TrimSpace(command))
			continue
		}
		for pack := range packs {
			run(strings.ReplaceAll(command, "PACK", pack))
		}
	}
}

// TestDamagedRepositoryIsNoticedAndRepaired damages the data of a volume, and then every other pack.
func TestDamagedRepositoryIsNoticedAndRepaired(t *testing.T) {
	runParallelIdle(t)
	repository := testutil.ResticRepository(t, t.TempDir())
	c := newVolumeCluster(t, 1, busyboxImage(t))
	c.waitTime = 4 * volumeWait
	c.pollInterval *= 10
	c.apply(readBackSpec)
	c.awaitHealthy("store", 1)
	sum := c.ctl("exec", "store", "--", "sh", "-c", "head -c 8000000 /dev/urandom >/data/photo; md5sum /data/photo")
	c.ctl("volume", "backup", "db")
	c.ctl("volume", "verify", "db") // only the standby copy

	password := filepath.Join(t.TempDir(), "password")
	c.must(os.WriteFile(password, []byte(testutil.ResticPassword), 0o600))
	c.ctl("backup", "init", repository, "--password-file", password, "--export")
	c.ctl("backup", "now")
	c.ctl("volume", "verify", "db")
	restoreNewest := func() []string {
		status, _ := c.via.Ctl(c.ctx, "backup", "status", "-o", "json") // it fails while there is damage
		id := regexp.MustCompile(`"newest": *"(\w+)"`).FindStringSubmatch(status)[1]
		return []string{"volume", "restore", "db", "--from", id, "--yes"}
	}

	testutil.FlipBit(t, testutil.LargestFile(t, repository+"/data/*/*"), 5000)
	c.expectRejected("ciphertext verification failed", restoreNewest()...)
	c.expectRejected("(now damaged)", "backup", "status")
	c.awaitOutput("the backup of volume db failed its verification", "status")
	c.expectRejected("is damaged", "backup", "now")
	c.expectRejected("is damaged", "volume", "backup", "db")
	c.expectRejected("is damaged", "volume", "verify", "db")

	packs, err := filepath.Glob(repository + "/data/*/" + strings.Repeat("?", 64))
	c.must(err)
	for _, pack := range packs {
		testutil.FlipBit(t, pack, 20)
	}
	c.awaitOutput("the backup of volume dumped failed its verification", "status")
	c.awaitOutput("the export failed its verification", "status")

	c.repairRepository(repository, repairCommands(t))
	c.awaitSuccess("LAST FOUND WHOLE", "backup", "status", "-o", "wide")
	whole := regexp.MustCompile(`volume db +\w+ ago +\w+ ago\nvolume dumped .* ago\nthe export +- +\w+ ago\n`)
	if out := c.ctl("backup", "status", "-o", "wide"); !whole.MatchString(out) {
		t.Errorf("backup status = %s\nwant when everything was found whole", out)
	}
	c.ctl(restoreNewest()...)
	c.expectOutput(sum, "exec", "store", "--", "md5sum", "/data/photo")
}
