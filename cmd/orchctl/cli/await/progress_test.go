package await

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

var repeatedLineRE = regexp.MustCompile(`(?m)^service web \(.*\n`)

// logOf returns the log of a rollout of two containers that lasts for some seconds, without the repeated lines.
func logOf(seconds int, rowsAt func(second int, old, fresh api.Row) []api.Row) string {
	var out bytes.Buffer
	progress, r := NewProgress(&cli.Session{Stderr: &out}), api.RevisionInfo{At: time.Now()}
	old := api.Row{Service: "web", Number: 1, Node: "n1", Port: 8000, Status: true, State: api.StateHealthy}
	fresh := old
	fresh.Number, fresh.Started = 3, r.At
	for second := range seconds {
		s := watchedService{name: "web", status: api.ServiceStatus{Desired: 2}, rows: rowsAt(second, old, fresh)}
		s.cluster.Status.Pending = []api.Pending{{Reason: "1 of 2 containers updated and healthy",
			Cause: fsm.Cause{Code: fsm.CauseRollOut, Service: "web"}}}
		text, state := s.rolloutProgress(r)
		progress.update([]progressLine{{"service web", text, state}})
		time.Sleep(time.Second)
	}
	return repeatedLineRE.ReplaceAllString(out.String(), "")
}

func TestLogHasOneLineForACrashLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got := logOf(120, func(second int, old, fresh api.Row) []api.Row {
			fresh.Status, fresh.State = false, api.StatePending
			if second >= 5 {
				fresh.State, fresh.Restarts = api.StateCrashing, second/3
				fresh.Phase = []fsm.Phase{fsm.Pending, fsm.Running, fsm.Stopped}[second%3]
				fresh.Reason = fmt.Sprintf("exit code 1; next restart in %ds", second%7)
			}
			return []api.Row{old, fresh}
		})
		want := "service web: web/3 on n1 is starting\nservice web: web/3 on n1 is crashing: exit code 1\n"
		if got != want {
			t.Errorf("log = %q, want %q", got, want)
		}
	})
}

func TestProgressSaysWhenAnUnhealthyUpdateIsRolledBack(t *testing.T) {
	row := api.Row{Service: "web", Number: 2, Node: "n1", Phase: fsm.Running, State: api.StateStarting,
		Reason: "connection refused"}
	row.Code = fsm.CauseCannotRun
	s := watchedService{name: "web", rows: []api.Row{row}}
	s.cluster.Status.Pending = []api.Pending{{DueInMS: 18 * 60_000,
		Cause: fsm.Cause{Code: fsm.CauseRollBack, Service: "web"}}}

	got, _ := s.rolloutProgress(api.RevisionInfo{})
	want := "web/2 on n1 is running: connection refused (if that lasts, it is rolled back in 18m)"
	if got != want {
		t.Errorf("progress = %q, want %q", got, want)
	}
}

func TestLogHasALineForEachStepOfAnUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got := logOf(25, func(second int, old, fresh api.Row) []api.Row {
			starting, steady, stopping := fresh, fresh, old
			starting.Status, starting.State = false, api.StateStarting
			steady.SteadyInMS = int64(14_500 - 1000*second)
			stopping.Status, stopping.State, stopping.Phase = false, api.StateStopping, fsm.Draining
			replacement := starting
			replacement.Number = old.Number
			steps := [][]api.Row{{old, starting}, {old, steady}, {old, steady}, {stopping, fresh}, {replacement, fresh}}
			return steps[second/5]
		})
		want := "service web: web/3 on n1 is starting\n" +
			"service web: web/3 on n1 must stay healthy for another 10s (rollout.steady)\n" +
			"service web: web/1 on n1 is draining\nservice web: web/1 on n1 is starting\n"
		if got != want {
			t.Errorf("log = %q, want %q", got, want)
		}
	})
}

func TestTerminalIsUpdatedInPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		progress, session := newProgressInPlace(&cli.Session{Stdout: &out, Stderr: &out})
		if progress.size != nil {
			t.Fatal("a buffer is taken for a terminal")
		}
		progress.size = func() (int, int) { return 20, 3 }
		lines := []progressLine{{subject: "db", text: "a\n\x1b[2Jb"}, {subject: "web", text: "this is far too long"},
			{subject: "below the screen"}}
		progress.update(lines)
		progress.update(lines) // nothing has changed
		time.Sleep(time.Second)
		progress.update(lines[:1])
		fmt.Fprintln(session.Stdout, "finished")
		progress.erase()
		got := strings.NewReplacer("\x1b[?7l", "", "\x1b[?7h", "").Replace(out.String())
		want := "db (0s): a b\nweb (0s): this is f…\n\r\x1b[2A\x1b[Jdb (1s): a b\n\r\x1b[1A\x1b[Jfinished\n"
		if got != want {
			t.Errorf("output = %q, want %q", got, want)
		}
	})
}

func TestCrashLogIsOfTheNewRevision(t *testing.T) {
	r, row := api.RevisionInfo{At: time.Unix(100, 0)}, api.Row{Number: 1, Generation: 7, Restarts: 2}
	for name, tt := range map[string]struct {
		log  api.CrashLog
		want bool
	}{
		"its first start":          {api.CrashLog{Number: 1, Generation: 5, Ended: time.Unix(101, 0)}, true},
		"the one that it replaced": {api.CrashLog{Number: 1, Generation: 4, Ended: time.Unix(101, 0)}, false},
		"an earlier update":        {api.CrashLog{Number: 1, Generation: 7, Ended: time.Unix(99, 0)}, false},
		"a silent node":            {api.CrashLog{Generation: 7, Ended: time.Unix(101, 0)}, false},
	} {
		if _, got := crashLogOf(row, r, []api.CrashLog{tt.log}); got != tt.want {
			t.Errorf("%s: found = %t, want %t", name, got, tt.want)
		}
	}
}

func TestHostAdviceSuggestsAnotherHost(t *testing.T) {
	for _, tt := range []struct{ sent, hosts, want string }{
		{"", "", "health: {host: localhost}"},
		{"", "*.shop.test", "health: {host: www.shop.test}"},
		{"a.test", "a.test b.test", "'Host: a.test'; try this instead (in a Compose file, under x-orch):\n" +
			"    health: {host: b.test}"},
		{"localhost", "", "health: {host: NAME}"},
	} {
		var out bytes.Buffer
		showHostAdvice(&cli.Session{Stderr: &out}, api.Row{}, tt.sent, strings.Fields(tt.hosts))
		if !strings.HasSuffix(out.String(), tt.want+"\n") {
			t.Errorf("advice = %q, want it to end with %q", &out, tt.want)
		}
	}
}
