package await_test

import (
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// startWaiting returns once a command polls the cluster for that revision of a service.
func startWaiting(c *clitest.VolumeCluster, command, service string, revision uint64) (result func() (string, error)) {
	polled := make(chan struct{})
	notify := sync.OnceFunc(func() { close(polled) })
	clitest.InterceptRequests(c.T, func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/revisions") && clitest.NewestOf(c.FakeLeader, service).Number == revision {
			notify()
		}
		return false
	})

	result = c.RunInBackground(command + " --wait 1m")
	<-polled
	return result
}

func TestCommandThatWaitsGivesWayToAnother(t *testing.T) {
	const apply, fix, rollback = "apply -f web.yaml --yes", "apply -f fix.yaml --yes", "rollback -p shop --yes"
	const env = "env set A=1 --service web"

	for _, commands := range [][2]string{{apply, fix}, {apply, rollback}, {env, fix}, {apply + " --atomic", rollback}} {
		t.Run(commands[0]+", then "+commands[1], func(t *testing.T) {
			c := serveUpdatedWeb(t)
			clitest.WriteTestFile(t, "fix.yaml", "{name: web, project: shop, image: 'web:4'}")
			result := startWaiting(c, commands[0], "web", 3)

			if _, err := clitest.Run(t, strings.Fields(commands[1]+" --lock-timeout 0")...); err != nil {
				t.Errorf("the second command: %v", err)
			}

			_, err := result()
			clitest.WantError(t, err, "revision 3 was replaced: another command has made revision 4")
			if newest := clitest.NewestOf(c.FakeLeader, "web"); newest.Number != 4 {
				t.Errorf("the newest revision is %d, want that of the second command, 4", newest.Number)
			}
		})
	}
}

func TestOnlyARollbackInterruptsAMigration(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	c.Commit(fsm.SetStatus{Row: c.Row("db", 1).Row(), Status: true})
	result := startWaiting(c, "apply -f shop.yaml --yes", "web", 2)

	clitest.WriteRelease(t, 3, "", "")
	clitest.WantRejected(t, "apply -f shop.yaml --yes --lock-timeout 0", "project shop is locked")
	if _, err := clitest.Run(t, "rollback", "-p", "shop", "--yes", "--lock-timeout", "0"); err != nil {
		t.Error(err)
	}

	_, err := result()
	clitest.WantError(t, err, "revision 2 was replaced: another command")
}

func TestCheckOfAnotherRevisionIsNoSuccess(t *testing.T) {
	c := serveUnpassedCheck(t, fsm.CauseCheckPending)

	var polls atomic.Int32
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		newest := clitest.NewestOf(c.FakeLeader, "worker")
		isRolledOut := newest.Number == 2 && newest.Outcome == fsm.Good
		if r.URL.Path == "/v1/overview" && isRolledOut && polls.Add(1) == 4 {
			if locks := c.View().ApplyLocks; len(locks) > 0 {
				t.Errorf("locks = %+v, want none after the rollout", locks)
			}
			c.Commit(fsm.RollBack{Service: "worker", Left: 2, To: 1},
				fsm.SetStatus{Row: c.Row("worker", 1).Row(), Status: true})
		}
		return false
	})

	result := c.RunInBackground("apply -f worker.yaml --yes --atomic --wait 1m")
	c.WaitForRevision("worker", 2)
	c.EndRollouts(fsm.Good, "worker")

	_, err := result()
	clitest.WantError(t, err, "revision 2 was replaced: another command has made revision 3")
}
