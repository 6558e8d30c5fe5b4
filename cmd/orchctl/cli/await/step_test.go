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

func TestStartedServicesStayHealthyTogether(t *testing.T) {
	for steady, want := range map[time.Duration]time.Duration{
		0: appspec.ProvenSteady, 10 * time.Second: 10 * time.Second, time.Hour: 30 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			o := api.Overview{Services: map[string]api.ServiceSettings{}}
			var names []string
			for i := range 30 {
				name := fmt.Sprint("s", i)
				names = append(names, name)
				o.Services[name] = api.ServiceSettings{Steady: appspec.Duration(steady)}
				row := api.Row{Service: name, Port: 8000, Status: true, Phase: fsm.Running}
				o.Containers = append(o.Containers, row)
			}
			session, c, _ := fakeNode(func(*http.Request) any { return o }).connect()

			began := time.Now()
			for name, err := range (Starts{}).Steady(t.Context(), session, c, names, time.Minute) {
				t.Errorf("service %s: %v", name, err)
			}
			if waited := time.Since(began).Truncate(time.Second); waited != want {
				t.Errorf("with steady %s: waited %s of virtual time, want %s", steady, waited, want)
			}
		})
	}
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
