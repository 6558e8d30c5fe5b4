package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// TestJobsRunOnce follows a requested run through a killed daemon and a stop of its service, and
// then a run that times out.
func TestJobsRunOnce(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	spec := "name: shop\nimage: " + testdataImage(t, "migrate") + "\nrollout: {steady: 1s, healthy_within: 5m}\njobs:\n" +
		"  backup: {schedule: '30 2 29 2 *', timezone: Europe/Berlin, command: [/migrate, backup]}\n"
	c, ctx := startCluster(t, 2, "")
	owner, other := c.Nodes[0], c.Nodes[1]
	shows := func(want string, args ...string) (out string) {
		t.Helper()
		if err := testcluster.Poll(stepContext(t, ctx, 3*time.Minute), 200*time.Millisecond, func() (err error) {
			if out, err = other.Ctl(ctx, args...); err == nil && !strings.Contains(out, want) {
				err = fmt.Errorf("output = %q, want %q", out, want)
			}
			return err
		}); err != nil {
			t.Fatalf("orchctl %v: %v", args, err)
		}
		return out
	}
	fails := func(want string, args ...string) {
		t.Helper()
		if out, err := other.Ctl(ctx, args...); err == nil || !strings.Contains(out+err.Error(), want) {
			t.Fatalf("orchctl %v = %q, %v, want it to fail with %q", args, out, err, want)
		}
	}
	c.on(owner).applyFile("shop", spec)
	shows("-02-29 02:30:00", "job", "ls")
	fails("no job", "job", "logs", "shop/none")
	shows("requested", "job", "run", "shop/backup", "--wait", "0")
	shows("backup began", "job", "logs", "shop/backup")
	fails("is running", "job", "run", "shop/backup")

	owner.Kill()
	if err := owner.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if out := shows("running on "+owner.ID, "job", "logs", "shop/backup"); !strings.Contains(out, "backup began") {
		t.Errorf("logs after a restart = %q, want the output so far", out)
	}
	shows("stopping", "stop", "shop", "--wait", "0")
	shows("backup cleaned up", "job", "logs", "shop/backup", "-f")
	if out := shows("canceled on", "job", "logs", "shop/backup"); strings.Count(out, "backup began") != 1 {
		t.Errorf("logs = %q, want one start", out)
	}

	c.on(other).applyFile("shop", strings.Replace(spec, "backup]", "backup], timeout: 1s", 1))
	shows("is running", "start", "shop")
	fails("timed-out", "job", "run", "shop/backup")
	fails("shop/backup failed on", "status", "--check")
	shows("timed-out", "job", "ls", "shop")
}
