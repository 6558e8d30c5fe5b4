package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"orch/scripts/testkit/testutil"
)

// No schedule of these volumes is due during a test.
const dailyBackupSpec = `name: store
image: IMAGE
command: [sh, -c, "trap exit TERM; sleep 3600 & wait"]
health: {type: none}
rollout: {steady: 1s}
volumes:
  - {name: db, target: /data, backup: {every: 24h, read_back: off}}
  - {name: tested, target: /tested, backup: {every: 24h, read_back: off, verify: ["true"]}}
`

// TestDeletedBackupsAreReportedAndStoredAgain lets a read-back, or else backup.verify, find an empty repository.
func TestDeletedBackupsAreReportedAndStoredAgain(t *testing.T) {
	t.Parallel()
	for _, volume := range []string{"db", "tested"} {
		t.Run(volume, func(t *testing.T) {
			runParallelIdle(t)
			repository := testutil.ResticRepository(t, t.TempDir())
			c := newVolumeCluster(t, 1, busyboxImage(t))
			c.pollInterval *= 20
			c.apply(dailyBackupSpec)
			c.awaitHealthy("store", 1)

			password := filepath.Join(t.TempDir(), "password")
			c.must(os.WriteFile(password, []byte(testutil.ResticPassword), 0o600))
			c.ctl("backup", "init", repository, "--password-file", password, "--export")
			c.ctl("backup", "now")
			c.ctl("volume", "verify", "tested") // its first scheduled run must not find the deletion

			snapshots, err := filepath.Glob(repository + "/snapshots/*")
			c.must(err)
			for _, file := range snapshots {
				c.must(os.RemoveAll(file))
			}

			c.expectRejected("no such backup", "volume", "verify", volume)
			c.expectRejected("(now damaged)", "backup", "status")

			c.waitTime = 4 * volumeWait
			for _, key := range []string{volume, "the export"} {
				c.awaitOutput(key+": no such backup", "events", "-o", "wide")
				c.awaitOutput(key+": snapshot ", "events", "-o", "wide") // its replacement was read back
			}

			c.awaitSuccess("passed", "volume", "verify", "tested")
			c.awaitSuccess("LAST FOUND WHOLE", "backup", "status", "-o", "wide")
			c.ctl("volume", "verify", "db")
		})
	}
}
