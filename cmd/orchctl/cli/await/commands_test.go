package await_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestWaitsEndWithTheirOutcome(t *testing.T) {
	end := func(outcome fsm.Outcome) fsm.Command {
		return fsm.EndRollout{Service: "db", Revision: 3, Outcome: outcome, Reason: "exit code 1"}
	}
	stop, remove := fsm.StopService{Service: "db", Stopped: true}, fsm.RemoveService{Name: "db"}
	for _, tt := range []struct {
		command   string
		meanwhile fsm.Command
		wantError string
	}{
		{"stop db", fsm.StopService{Service: "db"}, "another command has started it again"},
		{"stop db", remove, "another command has removed it"},
		{"start db", stop, "it has been stopped"},
		{"start db", remove, "another command has removed it"},
		{"restart db", end(fsm.Good), ""},
		{"restart db", end(fsm.Failed), "revision 3 failed: exit code 1"},
		{"restart db", fsm.RollBack{Service: "db", Left: 3, To: 1, Failed: true, Reason: "exit code 1"}, "revision 3 failed"},
		{"restart db", fsm.RollBack{Service: "db", Left: 3, To: 1}, "revision 3 was replaced"},
		{"restart db", stop, "it has been stopped"},
		{"rollback db --to 1", end(fsm.Good), ""},
		{"rollback db --to 1", end(fsm.Failed), "revision 3 failed"},
		{"apply -f web.yaml", fsm.RemoveService{Name: "web"}, "another command has removed it"},
		{"apply -f web.yaml", fsm.StopService{Service: "web", Stopped: true}, "it has been stopped"},
		{"apply -f web.yaml -f db.yaml", remove, "service db: revision 2 was not rolled out"},
		{"wireguard on", fsm.SetWireGuard{Mode: fsm.WireGuardOff}, "turned WireGuard off again"},
	} {
		t.Run(tt.command+" "+tt.wantError, func(t *testing.T) {
			c := clitest.ServeShop(t)
			clitest.MustRun(t, "restart", "db")
			clitest.WriteTestFile(t, "db.yaml", clitest.MustRun(t, "get", "db"))
			polled := make(chan struct{}, 1)
			var requested atomic.Bool
			clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
				if r.Method != http.MethodGet {
					requested.Store(true)
				} else if requested.Load() && (r.URL.Path == "/v1/overview" || r.URL.Path == "/v1/status") {
					select {
					case polled <- struct{}{}:
					default:
					}
				}
				return false
			})
			limit := " --wait 30s"
			if tt.command == "wireguard on" {
				limit = ""
			}
			result := c.RunInBackground(tt.command + limit)
			<-polled
			c.Commit(tt.meanwhile)
			if out, err := result(); tt.wantError != "" {
				clitest.WantError(t, err, tt.wantError)
			} else if err != nil || !strings.Contains(out, "the rollout of revision 3 finished") {
				t.Errorf("error = %v, want success; output:\n%s", err, out)
			}
		})
	}
}

func TestApplyWaitsForAServiceWhoseRemovalEndsAfterThePlan(t *testing.T) {
	c := clitest.ServeShop(t)
	clitest.WriteTestFile(t, "db.yaml", clitest.MustRun(t, "get", "db")+"env: {VERSION: new}\n")
	c.Commit(fsm.RemoveService{Name: "db"})
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPost && r.URL.Path == "/v1/services" {
			c.RemoveContainers("db")
		}
		return false
	})
	result := c.RunInBackground("apply -f db.yaml --yes --wait 30s")
	c.WaitForState(func(v *fsm.State) bool { db, ok := v.Service("db"); return ok && !db.Removing })
	c.Start("db", 1, "n2")
	c.EndRollouts(fsm.Good, "db")
	if out, err := result(); err != nil || !strings.Contains(out, "the rollout of revision 1 finished") {
		t.Errorf("error = %v, want revision 1 to finish; output:\n%s", err, out)
	}
}

func TestApplyWaitKeepsServiceThatWasBeingDeleted(t *testing.T) {
	c := clitest.ServeShop(t)
	c.Start("web", 1, "n1")
	c.Commit(fsm.SetStatus{Row: c.Row("web", 1).Row(), Status: true})
	c.Commit(fsm.EndRollout{Service: "web", Revision: 1, Outcome: fsm.Good}, fsm.RemoveService{Name: "web"})
	clitest.WantOutput(t, "apply -f web.yaml --yes --wait 30s", "the rollout of revision 1 finished")
}

func TestRepeatedApplySaysWhatIsWrong(t *testing.T) {
	l := clitest.ServeImageVolumes(t, fsm.NewestLevel)
	clitest.WriteTestFile(t, "web.yaml", "name: web\nimage: plain\n")
	clitest.MustRun(t, "apply", "-f", "web.yaml")
	end := func(outcome fsm.Outcome) {
		if _, err := l.ProposeHere(t.Context(), fsm.EndRollout{Service: "web", Revision: 1, Outcome: outcome}); err != nil {
			t.Fatal(err)
		}
	}
	end(fsm.Failed)
	clitest.WantOutput(t, "apply -f web.yaml", "nothing changes", "revision 1 has failed")
	end(fsm.Good)
	if out := clitest.MustRun(t, "apply", "-f", "web.yaml"); strings.Contains(out, "failed") {
		t.Errorf("output = %q after the revision has recovered", out)
	}
}
