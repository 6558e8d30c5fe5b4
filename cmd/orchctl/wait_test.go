package main

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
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
			c := serveShop(t)
			mustRun(t, "restart", "db")
			writeTestFile(t, "db.yaml", mustRun(t, "get", "db"))
			polled := make(chan struct{}, 1)
			interceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
				if r.URL.Path == "/v1/overview" || r.URL.Path == "/v1/status" {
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
			result := c.runInBackground(tt.command + limit)
			<-polled
			c.commit(tt.meanwhile)
			if out, err := result(); tt.wantError != "" {
				wantError(t, err, tt.wantError)
			} else if err != nil || !strings.Contains(out, "the rollout of revision 3 finished") {
				t.Errorf("error = %v, want success; output:\n%s", err, out)
			}
		})
	}
}

func TestWaitWorksWithoutTheOverviewRoute(t *testing.T) {
	serveShop(t)
	interceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v1/overview" {
			http.NotFound(w, r)
		}
		return r.URL.Path == "/v1/overview"
	})
	wantOutput(t, "stop web", "service web is stopped")
}

func TestApplyWaitKeepsServiceThatWasBeingDeleted(t *testing.T) {
	c := serveShop(t)
	c.start("web", 1, "n1")
	c.commit(fsm.SetStatus{Row: c.row("web", 1).Row(), Status: true})
	c.commit(fsm.EndRollout{Service: "web", Revision: 1, Outcome: fsm.Good}, fsm.RemoveService{Name: "web"})
	wantOutput(t, "apply -f web.yaml --yes --wait 30s", "the rollout of revision 1 finished")
}

func TestRepeatedApplyWait(t *testing.T) {
	good, failed := api.RevisionInfo{Revision: 2, Outcome: fsm.Good}, api.RevisionInfo{Revision: 2, Outcome: fsm.Failed, Reason: "before failed"}
	failedRun := failed
	failedRun.RunFailed = true
	for name, tt := range map[string]struct {
		history []api.RevisionInfo
		healthy bool
		want    string
	}{
		"good":                         {[]api.RevisionInfo{good}, true, "success"},
		"good, but down now":           {[]api.RevisionInfo{good}, false, "pending"},
		"failed":                       {[]api.RevisionInfo{failed}, false, "error"},
		"failed run":                   {[]api.RevisionInfo{failedRun}, false, "error"},
		"failed, but healthy now":      {[]api.RevisionInfo{failed}, true, "pending"},
		"failed, while the old serves": {[]api.RevisionInfo{failed, {Revision: 1, Outcome: fsm.Good}}, true, "error"},
		"rolled back":                  {[]api.RevisionInfo{{Revision: 3, From: 1, Outcome: fsm.Good}, failed}, true, "error"},
		"no longer in the history":     {[]api.RevisionInfo{{Revision: 30, Outcome: fsm.Good}}, true, "error"},
	} {
		s := watchedService{name: "web", status: api.ServiceStatus{Desired: 1}, rows: []api.Row{{Status: tt.healthy}}}
		if tt.healthy {
			s.status.Healthy = 1
		}
		var out bytes.Buffer
		watch := &rolloutWatch{service: "web", revision: 2, earlier: true, history: tt.history}
		pending, err := (&app{Session: cli.Session{Stdout: &out, Stderr: &out}}).checkRollout(t.Context(), api.NewClient(t.TempDir()+"/none.sock", nil), watch, s)
		if (err != nil) != (tt.want == "error") || (pending != "") != (tt.want == "pending") {
			t.Errorf("%s: pending = %q, error = %v; want %s", name, pending, err, tt.want)
		}
	}
}

func TestRepeatedApplySaysWhatIsWrong(t *testing.T) {
	l := serveImageVolumes(t, fsm.NewestLevel)
	writeTestFile(t, "web.yaml", "name: web\nimage: plain\n")
	mustRun(t, "apply", "-f", "web.yaml")
	end := func(outcome fsm.Outcome) {
		if _, err := l.ProposeHere(t.Context(), fsm.EndRollout{Service: "web", Revision: 1, Outcome: outcome}); err != nil {
			t.Fatal(err)
		}
	}
	end(fsm.Failed)
	wantOutput(t, "apply -f web.yaml", "nothing changes", "revision 1 has failed")
	end(fsm.Good)
	if out := mustRun(t, "apply", "-f", "web.yaml"); strings.Contains(out, "failed") {
		t.Errorf("output = %q after the revision has recovered", out)
	}
}

func TestProgressNamesAnObstacleButNotTheAutoscaler(t *testing.T) {
	for _, c := range []struct{ node, reason, want string }{
		{"", "no node has disk=sdd", "web/1 is pending: no node has disk=sdd"},
		{"n1", "0 requests in 2m0s", "web/1 on n1 is pending: not healthy yet"},
	} {
		row := api.Row{Service: "web", Number: 1, Node: c.node, Phase: fsm.Pending, Reason: c.reason}
		if got := (watchedService{status: api.ServiceStatus{ScaleReason: c.reason}, rows: []api.Row{row}}).progress(); got != c.want {
			t.Errorf("progress = %q, want %q", got, c.want)
		}
	}
}

func TestStartGivesUpOnACrashLoop(t *testing.T) {
	watch := newStartWatch()
	for restarts := range uint64(maxStartRestarts + 1) {
		row := api.Row{Service: "web", Number: 1, Node: "n1", Port: 8000, Generation: 40 + restarts, Phase: fsm.Pending, Reason: "exit code 1"}
		pending, err := watch.check(watchedService{name: "web", rows: []api.Row{row}})
		if restarts == maxStartRestarts {
			wantError(t, err, "keeps crashing", "exit code 1")
		} else if err != nil || pending != "web/1 on n1 is pending: exit code 1" {
			t.Errorf("after %d restarts: pending = %q, error = %v; want the container's reason", restarts, pending, err)
		}
	}
}

func TestStartDoesNotTrustAContainerThatHasJustBegunToRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		watch := newStartWatch()
		for i, generation := range []uint64{1, 2, 3, 3} {
			rows := []api.Row{{Service: "web", Number: 1, Port: 8000, Generation: generation, Phase: fsm.Running, Status: true}}
			if pending, err := watch.check(watchedService{name: "web", rows: rows}); err != nil || (pending == "") != (i == 3) {
				t.Errorf("check %d: pending = %q, %v; want success only once a generation has lasted", i, pending, err)
			}
			time.Sleep(startSteady)
		}
	})
}

func TestStartFailsIfADependencyIsBlocked(t *testing.T) {
	s := watchedService{name: "web", rows: []api.Row{{Service: "web", Number: 1, Phase: fsm.Pending}}}
	s.cluster.Status.Impaired = []api.Impairment{{What: "dependency", Subject: "web", Reason: "db is stopped"}}
	_, err := (&startWatch{}).check(s)
	wantError(t, err, "db is stopped")
}

func TestPollShowsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		start := time.Now()
		fetch := func(*api.Client, context.Context) (time.Duration, error) { return time.Since(start), nil }
		a := &app{Session: cli.Session{Stderr: &out, Timeout: time.Minute}}
		err := poll(t.Context(), a, api.NewClient("./none.sock", nil), 50*time.Second, fetch, func(elapsed time.Duration) (string, error) {
			if elapsed < 10*time.Second {
				return "pulling", nil
			}
			return "starting", nil
		})
		if want := "waiting: pulling\nwaiting: starting\nwaiting: starting\n"; !errors.Is(err, errWaitTimedOut) || out.String() != want {
			t.Errorf("error = %v, output = %q; want a timeout and %q", err, &out, want)
		}
		out.Reset()
		a.Output = "json"
		poll(t.Context(), a, api.NewClient("./none.sock", nil), time.Minute, fetch, func(time.Duration) (string, error) { return "pulling", nil })
		if out.Len() > 0 {
			t.Errorf("output with -o json = %q, want none", &out)
		}
	})
}

func TestJobRunFailsIfItsRequestIsGone(t *testing.T) {
	serveShop(t)
	interceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		return respondAt("/v1/services/db/jobs/report/runs", `{"request":"r1"}`)(w, r) || respondAt("/v1/jobs", `[{"name":"report"}]`)(w, r)
	})
	wantRejected(t, "job run db/report --wait 30s", "the request is gone")
}
