package stats_test

import (
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
)

// serveReports answers paths with fixed values. Its result returns the query of the last such request.
func serveReports(t *testing.T, reports map[string]any) func() url.Values {
	var last atomic.Value
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		report, found := reports[r.URL.Path]
		if found {
			last.Store(r.URL.Query())
			json.NewEncoder(w).Encode(report)
		}
		return found
	})
	return func() url.Values { return last.Load().(url.Values) }
}

func TestRequestsTables(t *testing.T) {
	clitest.ServeShop(t)
	const path = "/a\x1b[2J\u009b\a\n\tb"
	group := api.RequestGroup{Service: "web", Method: "GET", Path: path, Status: 500,
		Count: 7, MedianMS: 12, WorstMS: 200000}
	serveReports(t, map[string]any{"/v1/requests": api.RequestReport{
		Count: 364, Groups: slices.Repeat([]api.RequestGroup{group}, 52),
		Requests: []api.RecordedRequest{
			{Service: "web", Number: 2, Revision: 3, Method: "GET", Host: "shop", Path: "/:id", Status: 200,
				DurationMS: 12000, Count: 1, ID: "4f2a", Client: "198.51.100.7"},
			{Service: "web", Method: "PUT", Host: path, Path: path, Status: 503, DurationMS: 1, WorstMS: 20, Count: 9},
		},
		Notices: []api.LogEntry{
			{Notice: "expired", Line: "some have expired"}, {Notice: api.LogIncomplete, Line: "n3 is dead"},
		},
	}})
	for args, want := range map[string][]string{
		"":        {"web 7 12ms 200.0s - 500 GET /a", "2 more groups"},
		"--each":  {"web/2 3 GET shop /:id 200 12.0s 1", "web/- - PUT", "503 1.0ms..20ms 9", "latest 10 of 364"},
		"-o json": {`"count": 364`, `"id": "4f2a"`, `"client": "198.51.100.7"`},

		"--each -o wide": {"COUNT CLIENT ID", "12.0s 1 198.51.100.7 4f2a", "1.0ms..20ms 9 - -"},
	} {
		out, errOut, err := clitest.RunWithStreams(t, "requests web "+args)
		clitest.WantText(t, out, want...)
		clitest.WantText(t, errOut, "warning: some have expired")
		clitest.WantError(t, err, "incomplete: n3 is dead")
		if args != "-o json" && (strings.ContainsAny(out, "\x1b\u009b\a\t") || strings.Count(out, "\n") > 52) {
			t.Errorf("requests %s printed control characters: %q", args, out)
		}
	}
}

func TestRequestsSelection(t *testing.T) {
	clitest.ServeTwoCopies(t, false)
	lastQuery := serveReports(t, map[string]any{"/v1/requests": api.RequestReport{}})
	wantQuery := func(args, want string) {
		t.Helper()
		out, _, err := clitest.RunWithStreams(t, "requests "+args)
		if err != nil || !strings.HasPrefix(out, "no ") || strings.Count(out, "\n") != 1 {
			t.Fatalf("requests %s: %v, output %q; want one line", args, err, out)
		}
		q := lastQuery()
		got := q.Get("project") + "/" + strings.Join(q["service"], ",") + " " + q.Get("each")
		if got != want || q.Get("since") == "" {
			t.Errorf("requests %s asked for %v, want %q and a start", args, q, want)
		}
	}
	wantQuery("", "staging/ 0")
	wantQuery("web db --each", "/staging-web,staging-db 100")
	wantQuery("-p live -n 5 --until yesterday", "live/ 5")
	wantQuery("-p live removed", "live/removed 0")
	wantQuery("-p ''", "/ 0")
	wantQuery("--until 2999-01-01", "staging/ 0")
	if since, err := time.Parse(time.RFC3339, lastQuery().Get("since")); err != nil || since.After(time.Now()) {
		t.Errorf("with an end in the future, since = %v, %v; want an hour ago", since, err)
	}
	os.Remove("compose.yaml")
	wantQuery("", "/ 0")
	clitest.WantRejected(t, "requests --failed --slow", "cannot be combined")
	clitest.WantRejected(t, "requests --tail 0", "invalid --tail")
	clitest.WantRejected(t, "requests --since 1h --until 2h", "is not before")
}

func TestRequestsShowTheirReason(t *testing.T) {
	clitest.ServeShop(t)
	const reason = "the request body is too large (max_body)"
	serveReports(t, map[string]any{"/v1/requests": api.RequestReport{
		Count: 2,
		Groups: []api.RequestGroup{
			{Service: "web", Method: "GET", Path: "/", Status: 500, Count: 1},
			{Service: "web", Method: "PUT", Path: "/photo", Status: 413, Count: 1, Reason: reason},
		},
		Requests: []api.RecordedRequest{{Service: api.NoService, Status: 413, Count: 2, Reason: reason}},
	}})

	for args, want := range map[string][]string{
		"":       {"PATH REASON", "500 GET / -", "413 PUT /photo " + reason},
		"--each": {"COUNT REASON", "no_service - - - - 413", "2 " + reason},
	} {
		out, _, err := clitest.RunWithStreams(t, "requests web "+args)
		if err != nil {
			t.Fatal(err)
		}
		clitest.WantText(t, out, want...)
	}
}

func TestRefusalsAreShownDuringAnOutage(t *testing.T) {
	clitest.ServeShop(t)
	failures := slices.Repeat([]api.RequestGroup{{Status: 503, Reason: "no healthy container"}}, 150)
	refusals := slices.Repeat([]api.RequestGroup{{Status: 413, Reason: "too large", Refusal: true}}, 150)
	serveReports(t, map[string]any{"/v1/requests": api.RequestReport{Count: 300, Groups: append(failures, refusals...)}})

	out, _, err := clitest.RunWithStreams(t, "requests web")
	if err != nil {
		t.Fatal(err)
	}
	if strings.Count(out, "no healthy container") != 50 || strings.Count(out, "too large") != 50 {
		t.Errorf("output = %s, want 50 failures and 50 refusals", out)
	}
}
