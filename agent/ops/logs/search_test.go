package logs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/agent/ops/logs/archive"
	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
)

var noon = time.Date(1999, 3, 1, 12, 0, 0, 0, time.UTC)

func second(n int) time.Time { return noon.Add(time.Duration(n) * time.Second) }

// searchFixture is node n1, which has only kept logs. The end-to-end tests cover running containers.
type searchFixture struct {
	*History
	state *fsm.State
}

func shopState() *fsm.State {
	return &fsm.State{
		Level: fsm.ProjectLevel, Applied: 100, Stamp: 100, Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}},
		Projects:   []fsm.Project{{Name: "shop", Created: 5}, {Name: "staging", Created: 6}},
		Services:   []fsm.Service{{Name: "web", Added: 10, Spec: appspec.Spec{Project: "shop"}}},
		Containers: []fsm.Container{{Service: "web", Number: 1, Node: "n1"}},
	}
}

func newSearchFixture(t *testing.T) searchFixture {
	v := shopState()
	f := searchFixture{state: v, History: NewHistory(Config{
		Self: "n1", Dir: t.TempDir(), Keep: time.Hour, MaxSize: 1 << 30, Timed: true, Logger: slog.New(slog.DiscardHandler),
		View: func() *fsm.State { return v }, Containers: func(context.Context) ([]engine.Container, error) { return nil, nil },
	})}
	f.cfg.Requests = NewRequestLog(RequestConfig{Self: "n1", Dir: t.TempDir(), View: f.cfg.View, Logger: f.cfg.Logger})
	web := archive.Service{Name: "web", Added: 10, Project: "shop", ProjectCreated: 5}
	f.keep(web, "1", 1, 1, 2, 5)
	f.keep(web, "2", 2, 4, 7) // a stand-in
	f.keep(web, "1", 2, 6, 8)
	f.keep(web, "report", 2, 9)
	f.keep(archive.Service{Name: "queue", Added: 11, Project: "shop", ProjectCreated: 5}, "1", 1, 3)
	f.keep(archive.Service{Name: "web", Added: 7, Project: "staging", ProjectCreated: 6}, "1", 1, 10)
	f.keep(archive.Service{Name: "staging-db", Added: 8, Project: "staging", ProjectCreated: 6}, "1", 1, 11)
	f.keep(archive.Service{Name: "staging-old", Added: 2, Project: "staging", ProjectCreated: 1}, "1", 1, 12)
	f.Archive.Wait(t.Context(), func(archive.Container) bool { return true })
	return f
}

// keep adds a container that has printed the number of each of the given seconds.
func (f searchFixture) keep(sv archive.Service, replica string, revision uint64, seconds ...int) {
	c := archive.Container{Service: sv, ID: fmt.Sprint(seconds[0]), Replica: replica, Revision: revision}
	f.Archive.Keep(context.Background(), c, func(_ context.Context, w io.Writer) error {
		for _, n := range seconds {
			fmt.Fprintf(w, "%s %d\n", archive.Stamp(second(n)), n)
		}
		return nil
	})
}

// search returns the lines, with the kinds of notices in brackets.
func (f searchFixture) search(q api.LogSearch, projects ...string) (string, error) {
	var lines []string
	err := f.SearchLogs(context.Background(), q, projects, func(e api.LogEntry) error {
		if e.Notice != "" {
			e.Line = "[" + string(e.Notice) + "]"
		}
		lines = append(lines, e.Line)
		return nil
	})
	return strings.Join(lines, " "), err
}

func TestSearchSelectsLines(t *testing.T) {
	f := newSearchFixture(t)
	for _, c := range []struct {
		sources  string
		q        api.LogSearch
		projects []string
		want     string
	}{
		{sources: "web", want: "1 2 [revision] 4 5 6 7 8 9"},
		{sources: "web/1 queue", want: "1 2 3 5 [revision] 6 8"},
		{sources: "web/2", q: api.LogSearch{Tail: 1}, want: "7"},
		{sources: "web", q: api.LogSearch{Since: second(4)}, want: "4 5 6 7 8 9"}, // 5 is of the older revision
		{sources: "web/report", want: "9"},
		{sources: "web", q: api.LogSearch{Tail: 1}, want: "8 9"},
		{sources: "web", q: api.LogSearch{Tail: 3}, want: "5 [revision] 6 7 8 9"},
		{sources: "web", q: api.LogSearch{Since: second(6), Until: second(8)}, want: "6 7"},
		{sources: "web", q: api.LogSearch{Grep: "[125]", Tail: 2}, want: "2 5"},
		{q: api.LogSearch{Project: "shop", Until: second(4)}, want: "1 2 3"},
		{q: api.LogSearch{Project: "staging"}, want: "10 11"},
		{sources: "db", q: api.LogSearch{Project: "staging"}, want: "11"},
		{sources: "web", projects: []string{"staging"}, want: "10"},
		{sources: "queue", projects: []string{"staging"}, want: "no such service"},
		{sources: "staging-old", want: "no such service"},
		{sources: "nope", want: "no node has kept logs of nope"},
		{sources: "nope", q: api.LogSearch{Requests: true}, want: "no node has kept requests of nope"},
		{sources: "web/3", want: "has no container 3"},
		{sources: "web/nightly", want: "has no job nightly"},
	} {
		c.q.Sources = strings.Fields(c.sources)
		got, err := f.search(c.q, c.projects...)
		if got != c.want && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("search %+v in %v = %q, %v; want %q", c.q, c.projects, got, err, c.want)
		}
	}
}

func TestMaskedSearchCannotSpellOutASecret(t *testing.T) {
	f := newSearchFixture(t)
	f.cfg.Unseal = func(s appspec.Spec) (appspec.Spec, error) { return s, nil }
	f.state.Services[0].Revisions = []fsm.Revision{
		{Number: 2, Spec: appspec.Spec{SecretEnv: map[string]string{"PIN": "4711"}}},
	}
	f.keep(archive.Service{Name: "web", Added: 10, Project: "shop", ProjectCreated: 5}, "1", 2, 4711, 4712)
	f.Archive.Wait(t.Context(), func(archive.Container) bool { return true })

	for masked, want := range map[bool]string{false: "4711 4712", true: "4712"} {
		got, err := f.search(api.LogSearch{Sources: []string{"web"}, Grep: "^47", Masked: masked})
		if got != want || err != nil {
			t.Errorf("search with Masked = %t: %q, %v; want %q", masked, got, err, want)
		}
	}
}

func TestSearchReportsWhatIsMissing(t *testing.T) {
	f := newSearchFixture(t)
	f.Archive.Keep(t.Context(), archive.Container{Service: archive.Service{Name: "queue", Added: 11}, ID: "x", Replica: "1"},
		func(context.Context, io.Writer) error { return errors.New("the engine has stopped") })
	f.Archive.Wait(t.Context(), func(archive.Container) bool { return true })
	damaged, _ := filepath.Glob(filepath.Join(f.cfg.Dir, "web.10", "*_2_2.gz"))
	if err := os.Truncate(damaged[0], 12); err != nil {
		t.Fatal(err)
	}
	for want, q := range map[string]api.LogSearch{
		"3 [expired]":        {Sources: []string{"queue"}, Tail: 100},
		"3":                  {Sources: []string{"queue"}, Tail: 1},
		"":                   {Sources: []string{"queue"}, Since: time.Now().Add(time.Minute)},
		"[incomplete] 6 8 9": {Sources: []string{"web"}, Since: second(6)},
	} {
		if got, err := f.search(q); got != want || err != nil {
			t.Errorf("search %+v = %q, %v; want %q", q, got, err, want)
		}
	}
}

func TestSearchDoesNotWaitForASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSearchFixture(t)
		f.cfg.Peer = func(string) (*api.Client, error) {
			return api.NewClient("127.0.0.1:1", &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
				conn, silent := net.Pipe()
				go io.Copy(io.Discard, silent)
				return conn, nil
			}}), nil
		}
		for _, c := range []struct {
			status fsm.NodeStatus
			q      api.LogSearch
			want   string
			after  time.Duration
		}{
			{fsm.NodeAlive, api.LogSearch{Grep: "8"}, "[incomplete] 8", openTimeout},
			{fsm.NodeDead, api.LogSearch{Tail: 1}, "[warning] 8", deadOpenTimeout},
			{fsm.NodeLeft, api.LogSearch{Tail: 1}, "8", 0},
		} {
			f.state.Nodes, c.q.Sources = append(f.state.Nodes[:1], fsm.Node{ID: "n2", Status: c.status}), []string{"web/1"}
			began := time.Now()
			if got, err := f.search(c.q); got != c.want || err != nil || time.Since(began) != c.after {
				t.Errorf("with a node that is %s: %q, %v after %v; want %q after %v", c.status, got, err, time.Since(began), c.want, c.after)
			}
		}
	})
}

func TestFollowFindsAContainerThatItNeverSaw(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSearchFixture(t)
		time.AfterFunc(followInterval/2, func() {
			f.keep(archive.Service{Name: "queue", Added: 11}, "1", 2, 20, 21)
		})
		// The service has been removed, so the search ends.
		if got, err := f.search(api.LogSearch{Sources: []string{"queue"}, Tail: 5, Follow: true}); got != "3 [following] [revision] 20 21" || err != nil {
			t.Errorf("followed %q, %v; want each line once", got, err)
		}
	})
}

func TestOwnerOfAContainersOutput(t *testing.T) {
	v := shopState()
	for labels, want := range map[string]string{
		"service=web number=1":                                                  "shop", // from an earlier release
		"service=web number=1 created=3":                                        "",     // and from an earlier service
		"service=web number=1 service-added=10 project=adopted":                 "shop",
		"service=db number=1 service-added=9 project=staging project-created=6": "staging",
		"service=db number=1 service-added=9 project=staging project-created=2": "dropped",
		"service=db number=1 service-added=9 project=gone project-created=2":    "dropped",
		"service=db number=1 service-added=9 project=new project-created=101":   "new", // the view is behind
		"service=web task=3-1":                                                  "shop",
		"service=web task=18446744073709551615":                                 "dropped", // orchctl run
		"service=../web number=1":                                               "dropped",
	} {
		c := engine.Container{ID: "a", Labels: map[string]string{}, Created: time.UnixMilli(-time.Hour.Milliseconds())}
		for label := range strings.FieldsSeq(labels) {
			key, value, _ := strings.Cut(label, "=")
			c.Labels["orch."+key] = value
		}
		if kept, ok := describeContainer(v, c); ok && kept.Service.Project != want || !ok && want != "dropped" {
			t.Errorf("labels %s = %+v, kept %t; want %s", labels, kept, ok, want)
		}
	}
}
