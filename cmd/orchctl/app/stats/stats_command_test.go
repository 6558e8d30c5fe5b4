package stats_test

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

func TestFollowingStatsSurvivesALostConnection(t *testing.T) {
	socket := filepath.Join(testutil.TempDir(t), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var calls atomic.Int32
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/node/report" {
			json.NewEncoder(w).Encode(api.Report{Node: "n1", Level: fsm.NewestLevel})
			return
		}
		switch calls.Add(1) {
		case 2:
			panic(http.ErrAbortHandler)
		case 4:
			interrupt()
		}
		json.NewEncoder(w).Encode(api.Stats{})
	})}
	go server.Serve(l)
	defer server.Close()
	var stdout, stderr strings.Builder
	err = clitest.Execute(ctx, []string{"--addr", socket, "stats", "-f", "-o", "json"}, &stdout, &stderr)
	if err != nil || strings.Count(stdout.String(), "\n") != 2 || !strings.HasPrefix(stderr.String(), "retrying: ") {
		t.Errorf("got %v, output %q and errors %q; want two lines and a retry", err, &stdout, &stderr)
	}
}

func TestStatsOfAPeriodLeadToItsWorstRequests(t *testing.T) {
	clitest.ServeTwoCopies(t, false)
	start := time.Now().Add(-3 * time.Hour).Truncate(time.Hour)
	usage := &api.Usage{CPU: 0.5, MemoryBytes: 3 << 20, PeakMemoryBytes: 2 << 20, MemoryLimitBytes: 4 << 20}
	traffic := &api.Traffic{Requests: 60, RequestRate: 1, Errors: 31, P95MS: 20}
	failing := api.Figures{Traffic: traffic, Usage: usage, Restarts: 2}
	slow := api.Figures{Traffic: &api.Traffic{Requests: 6, RequestRate: 0.1, P95MS: 12000}}
	p := api.StatsPeriod{
		Since: start, Until: start.Add(3 * time.Minute), StepMS: 60000,
		Services: []api.ServiceStats{{Name: "staging-web", Figures: failing}}, Nodes: []api.NodeStats{{ID: "n1"}},
		Points: []api.StatsPoint{
			{At: start, Figures: failing}, {At: start.Add(time.Minute)},
			{At: start.Add(2 * time.Minute), Figures: slow},
		},
		Missing: []api.MissingNode{{Node: "n2", Reason: "it is dead"}, {Node: "n3", Reason: "it has left"}},
	}
	lastQuery := serveReports(t, map[string]any{"/v1/stats/period": p, "/v1/requests": api.RequestReport{}})
	clitest.WantOutput(t, "stats web --since 12h", "staging-web 60 1.0 31 - 20ms - 0.50 3.0MiB 2", "max 31 per minute",
		"2.0MiB in one container, limit 4.0MiB", "n2 is missing or incomplete: it is dead", "it has left",
		"most failures: "+start.Format("2006-01-02 15:04")+" (31 of 60 requests)", "(12.0s)")
	for args, want := range map[string][2]string{ // the service and the project
		"web": {"staging-web", ""}, "-p live": {"", "live"}, "": {}, "-p '' db": {"db", ""},
	} {
		out, errOut, err := clitest.RunWithStreams(t, "stats --since 30d "+args)
		if err != nil || errOut != "" {
			t.Fatalf("stats %s: %v, %s", args, err, errOut)
		}
		command, _, _ := strings.Cut(out[strings.LastIndex(out, "orchctl ")+len("orchctl "):], "\n")
		_, _, err = clitest.RunWithStreams(t, command)
		q := lastQuery()
		since, _ := time.Parse(time.RFC3339, q.Get("since"))
		until, _ := time.Parse(time.RFC3339, q.Get("until"))
		if err != nil || [2]string{q.Get("service"), q.Get("project")} != want || q.Get("slow") != "1" ||
			!since.Equal(p.Points[2].At) || !until.Equal(p.Until) {
			t.Errorf("%s: %v, query %v; want the slow requests of %q in the last minute", command, err, q, want)
		}
	}
	clitest.WantOutput(t, "stats --since 31d", "kept for 30 days", "DISK n1")
	clitest.WantOutput(t, "stats --since 1h -o json", `"step_ms": 60000`)
	clitest.WantRejected(t, "stats --since 1h -f", "cannot be combined")
	clitest.WantRejected(t, "stats --since 1h --window 5s", "cannot be combined")
	clitest.WantRejected(t, "stats --since 0", `invalid --since "0"`)
	clitest.WantRejected(t, "stats --until 1h", "needs --since")
	clitest.WantRejected(t, "stats --since soon", "expected a positive duration")
}
