package await

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestRepeatedApplyWait(t *testing.T) {
	good, failed := api.RevisionInfo{Revision: 2, Outcome: fsm.Good}, api.RevisionInfo{Revision: 2, Outcome: fsm.Failed, Reason: "before failed"}
	failedRun := failed
	failedRun.RunFailed = true
	exited := good
	exited.Exited = "web/1 failed on n1: exit code 3"
	for name, tt := range map[string]struct {
		history []api.RevisionInfo
		healthy bool
		want    string
	}{
		"good":                         {[]api.RevisionInfo{good}, true, "success"},
		"good, but down now":           {[]api.RevisionInfo{good}, false, "pending"},
		"failed":                       {[]api.RevisionInfo{failed}, false, "error"},
		"failed run":                   {[]api.RevisionInfo{failedRun}, false, "error"},
		"good, but one stays down":     {[]api.RevisionInfo{exited}, true, "error"},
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
		watch := &Rollout{Service: "web", Revision: 2, Earlier: true, history: tt.history}
		pending, err := checkRollout(t.Context(), &cli.Session{Stdout: &out, Stderr: &out}, api.NewClient(t.TempDir()+"/none.sock", nil), watch, s)
		if (err != nil) != (tt.want == "error") || (pending != "") != (tt.want == "pending") {
			t.Errorf("%s: pending = %q, error = %v; want %s", name, pending, err, tt.want)
		}
	}
}

func TestContainerBetweenTwoCrashesHasNotRecovered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		watch := crashWatch{}
		for i, generation := range []uint64{4, 5, 6, 6} {
			s := watchedService{rows: []api.Row{{Generation: generation, Status: true, State: api.StateCrashing}}}
			if got, want := watch.isCrashing(s), i < 3; got != want {
				t.Errorf("poll %d: crashing = %t, want %t", i, got, want)
			}
			time.Sleep(recoverySteady)
		}
	})
}

func TestProgressNamesOnlyObstacles(t *testing.T) {
	const checked = "web/1 on n1 is waiting for its first health check to pass"
	crashed := api.Restart{Reason: "exit code 1"}
	for _, c := range []struct {
		row  api.Row
		want string
	}{
		{api.Row{State: api.StateUnplaced, Phase: fsm.Pending, Reason: "no room"}, "web/1 is pending: no room"},
		{api.Row{Node: "n1", State: api.StatePending, Reason: "0 requests in 2m"}, "web/1 on n1 is starting"},
		{api.Row{Node: "n1", State: api.StateStarting, Phase: fsm.Running, Reason: "stand-in for others"}, checked},
		{api.Row{Node: "n1", State: api.StateStarting, Phase: fsm.Running, Reason: "the image exposes port 1"}, checked},
		{api.Row{Node: "n1", State: api.StateStarting, Phase: fsm.Running, Code: fsm.CauseSlowStart, Reason: "refused"},
			"web/1 on n1 is running: refused"},
		{api.Row{Node: "n1", State: api.StateCrashing, Phase: fsm.Stopped, Reason: "exit code 2; next restart in 3s"},
			"web/1 on n1 is crashing: exit code 2"},
		{api.Row{Node: "n1", State: api.StateCrashing, Phase: fsm.Running, Reason: "exposes", LastRestart: crashed},
			"web/1 on n1 is crashing: exit code 1"},
	} {
		c.row.Service, c.row.Number = "web", 1
		if got := (watchedService{rows: []api.Row{c.row}}).progress(); got != c.want {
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
			time.Sleep(appspec.ProvenSteady)
		}
	})
}

func TestStartFailsIfADependencyIsBlocked(t *testing.T) {
	s := watchedService{name: "web", rows: []api.Row{{Service: "web", Number: 1, Phase: fsm.Pending, Code: fsm.CauseDependency}}}
	s.cluster.Status.Impaired = []api.Impairment{{What: "dependency", Subject: "web", Reason: "db is stopped"}}
	_, err := (&startWatch{}).check(s)
	wantError(t, err, "db is stopped")

	s.cluster.Status.Impaired, s.status.Blocked = nil, "waiting for db to start, but it is stopped" // as in a preview
	_, err = (&startWatch{}).check(s)
	wantError(t, err, "web is waiting for db")
}

func TestPollShowsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		start := time.Now()
		fetch := func(*api.Client, context.Context) (time.Duration, error) { return time.Since(start), nil }
		a := &cli.Session{Stderr: &out, Timeout: time.Minute}
		err := Poll(t.Context(), a, api.NewClient("./none.sock", nil), 2*time.Minute, fetch, func(elapsed time.Duration) (string, error) {
			if elapsed < 10*time.Second {
				return "pulling", nil
			}
			return "starting in " + (time.Minute - elapsed).Abs().Round(time.Minute).String(), nil
		})
		want := "waiting: pulling\nwaiting (6s): pulling\nwaiting: starting in 1m0s\nwaiting (14s): starting in 1m0s\n"
		if !errors.Is(err, ErrTimedOut) || !strings.HasPrefix(out.String(), want) {
			t.Errorf("error = %v, output = %q; want a timeout and %q", err, &out, want)
		}

		a.Output = "json"
		pulling := func(time.Duration) (string, error) { return "pulling", nil }
		for _, a.OnePipe = range []bool{false, true} {
			out.Reset()
			Poll(t.Context(), a, api.NewClient("./none.sock", nil), time.Minute, fetch, pulling)
			if isSilent := out.Len() == 0; isSilent != a.OnePipe {
				t.Errorf("output with -o json = %q, want none: %t", &out, a.OnePipe)
			}
		}
	})
}

func TestStartWaitsForLastGoodVersion(t *testing.T) {
	const wait = "waiting for migrate to complete, but it has failed"
	for reason, fails := range map[string]bool{wait: true, "starting revision 1, the last good one": false} {
		code := fsm.CauseOther
		if reason == wait {
			code = fsm.CauseDependency
		}
		o := api.Overview{Services: map[string]api.ServiceSettings{"web": {}},
			Containers: []api.Row{{Service: "web", Number: 1, Phase: fsm.Pending, Reason: reason, Code: code}},
			Status: api.Status{Services: []api.ServiceStatus{{Name: "web"}},
				Impaired: []api.Impairment{{What: "dependency", Subject: "web", Reason: "web is " + wait}}}}
		if _, err := (&startWatch{}).check(watchService(o, "web")); (err != nil) != fails {
			t.Errorf("%s: error = %v, want one: %t", reason, err, fails)
		}
	}
}

func wantError(t *testing.T, err error, want ...string) {
	t.Helper()
	for _, text := range want {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("error = %v, want one with %q", err, text)
		}
	}
}
