package await

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

// fakeNode responds to each request with a value as JSON, without a network.
type fakeNode func(*http.Request) any

func (n fakeNode) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(n(r))
	return w.Result(), err
}

// connect returns a session as orchctl has it, a client in it, and the output.
func (n fakeNode) connect() (*cli.Session, *api.Client, *bytes.Buffer) {
	out := &bytes.Buffer{}
	session := &cli.Session{Stdout: out, Stderr: out, Timeout: time.Minute}
	session.Requests = &api.Sequence{OnWait: func(describe func() string) func() { return Report(session, describe) }}

	transport := &http.Transport{}
	transport.RegisterProtocol("http", n)
	c := api.NewClient("127.0.0.2:1", transport)
	session.Requests.Add(c)
	return session, c, out
}

func TestSlowRequestSaysWhatItWaitsFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delay := 3 * time.Second
		session, c, out := fakeNode(func(r *http.Request) any {
			if r.Body != nil {
				io.Copy(io.Discard, r.Body)
			}
			time.Sleep(delay)
			return struct{}{}
		}).connect()
		want := func(text string) {
			t.Helper()
			if out.String() != text {
				t.Errorf("output = %q, want %q", out, text)
			}
			out.Reset()
		}

		c.Status(t.Context())
		want("")

		delay = 4500 * time.Millisecond
		c.Status(t.Context())
		want("waiting: the node at 127.0.0.2:1 has not responded yet\n")

		c.ImportVolume(t.Context(), "data", api.ImportOptions{}, strings.NewReader(strings.Repeat("x", 2048)))
		want("waiting: the node is importing the volume, 2KiB sent\n")

		c.Events(t.Context(), true, 0, io.Discard)
		want("")

		done := StepNamed(session, "copying")
		c.Status(t.Context())
		done()
		want("waiting: copying\n")
	})
}

func TestLongStepChangesItsLineWithoutFloodingALog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		began := time.Now()
		done := Step(&cli.Session{Stderr: &out}, func() string {
			return fmt.Sprintf("sent %dMiB", time.Since(began)/time.Second)
		})
		time.Sleep(30 * time.Minute)
		done()

		const first = "waiting: sent 4MiB\nwaiting (8s): sent 8MiB\nwaiting (12s): sent 12MiB\n"
		if lines := strings.Count(out.String(), "\n"); !strings.HasPrefix(out.String(), first) || lines > 45 {
			t.Errorf("%d lines, want at most 45 that begin with %q:\n%s", lines, first, &out)
		}
	})
}

func TestTerminalRepeatsAWaitInOneLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		progress := newProgressWithStatus(&cli.Session{Stderr: &out})
		progress.width = func() int { return 80 }
		for range 2 {
			time.Sleep(10 * time.Second)
			progress.Show("pulling")
		}
		progress.erase()

		got := strings.NewReplacer("\x1b[?7l", "", "\x1b[?7h", "").Replace(out.String())
		if want := "waiting: pulling\nwaiting (10s): pulling\r\x1b[Kwaiting (20s): pulling\r\x1b[K"; got != want {
			t.Errorf("output = %q, want %q", got, want)
		}
	})
}

// runningServices returns a cluster in which each service has one healthy container.
func runningServices(steady time.Duration, names ...string) api.Overview {
	o := api.Overview{Services: map[string]api.ServiceSettings{}}
	for _, name := range names {
		o.Services[name] = api.ServiceSettings{Steady: appspec.Duration(steady)}
		row := api.Row{Service: name, Number: 1, Port: 8000, Status: true, Phase: fsm.Running}
		o.Containers = append(o.Containers, row)
	}
	return o
}

func TestStartedServicesStayHealthyTogether(t *testing.T) {
	const second = time.Second
	for name, tt := range map[string]struct {
		steady, healthyAfter, want time.Duration
		wasRunning                 bool
	}{
		"by default":             {want: 2 * second},
		"with steady":            {steady: 10 * second, want: 10 * second},
		"already running":        {steady: 10 * second, wasRunning: true, want: 2 * second},
		"steady beyond --wait":   {steady: time.Hour, want: 54 * second},
		"a slow start":           {steady: time.Hour, healthyAfter: 40 * second, want: 54 * second},
		"healthy near the limit": {steady: time.Hour, healthyAfter: 55 * second, want: 57 * second},
	} {
		synctest.Test(t, func(t *testing.T) {
			starts := Starts{}
			var names []string
			for i := range 30 {
				names = append(names, fmt.Sprint("s", i))
				if !tt.wasRunning {
					starts.ApplySteady(names[i])
				}
			}

			began := time.Now()
			session, c, _ := fakeNode(func(*http.Request) any {
				o := runningServices(tt.steady, names...)
				for i := range o.Containers {
					o.Containers[i].Status = time.Since(began) >= tt.healthyAfter
				}
				return o
			}).connect()

			if failures := starts.Steady(t.Context(), session, c, names, time.Minute); len(failures) > 0 {
				t.Errorf("%s: %v", name, failures["s0"])
			}
			if waited := time.Since(began).Truncate(second); waited != tt.want {
				t.Errorf("%s: waited %s of virtual time, want %s", name, waited, tt.want)
			}
		})
	}
}

func TestShortWaitDoesNotHideAnEarlyCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		session, c, _ := fakeNode(func(*http.Request) any { return runningServices(time.Minute, "web") }).connect()
		starts := Starts{}
		starts.ApplySteady("web")
		wantError(t, starts.Steady(t.Context(), session, c, []string{"web"}, time.Second)["web"], "must stay healthy")
	})
}

func TestTimeoutGivesEachServiceItsOwnReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"db", "web"}
		session, c, _ := fakeNode(func(*http.Request) any { return runningServices(0, names...) }).connect()

		failures := Starts{}.Steady(t.Context(), session, c, names, time.Second)
		for _, name := range names {
			wantError(t, failures[name], "--wait 1s; the operation continues in the cluster ("+name+"/1 ")
		}
	})
}

func TestSlowRequestPrintsNothingBelowAFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		session, c, out := fakeNode(func(*http.Request) any {
			time.Sleep(5 * time.Second)
			return struct{}{}
		}).connect()
		progress, _ := newProgressInPlace(session)
		progress.size = func() (int, int) { return 80, 24 }

		progress.update([]progressLine{{subject: "db", text: "starting"}})
		c.Status(t.Context())
		progress.erase()
		c.Status(t.Context())

		before, after, _ := strings.Cut(out.String(), "\x1b[J")
		if strings.Contains(before, "waiting") || !strings.Contains(after, "waiting") {
			t.Errorf("output = %q, want a report only of the request after the frame", out)
		}
	})
}

func TestPollOfAnUnchangedRolloutRarelyReadsItsHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		histories := 0
		status := api.ServiceStatus{Name: "web", Rollout: &api.Rollout{Revision: 1, Outcome: fsm.Rolling}}
		session, c, _ := fakeNode(func(r *http.Request) any {
			if !strings.HasSuffix(r.URL.Path, "/revisions") {
				return api.Overview{Status: api.Status{Leader: "n1", Services: []api.ServiceStatus{status}}}
			}
			histories++
			return []api.RevisionInfo{{Revision: 1, Outcome: fsm.Rolling}}
		}).connect()

		err := RolledOut(t.Context(), session, c, []*Rollout{{Service: "web", Revision: 1}}, 10*time.Second)
		wantError(t, err, "was not rolled out within")
		if histories < 5 || histories > 11 {
			t.Errorf("%d requests for the history in 10s, want about one a second", histories)
		}
	})
}
