package server

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// storedRequests is a LogSearcher whose lines are requests of web, one each second, followed by notices.
type storedRequests struct {
	LogSearcher
	requests []api.RecordedRequest
	query    api.LogSearch
	projects []string
}

func (s *storedRequests) SearchLogs(
	_ context.Context, q api.LogSearch, projects []string, emit func(api.LogEntry) error,
) (errs error) {
	s.query, s.projects = q, projects
	for i, r := range s.requests {
		if line, _ := json.Marshal(r); regexp.MustCompile(q.Grep).Match(line) {
			entry := api.LogEntry{At: time.Unix(int64(i), 0), Service: "web", Node: "n1", Line: string(line)}
			errs = errors.Join(errs, emit(entry))
		}
	}
	return errors.Join(errs, emit(api.LogEntry{Notice: api.LogRevision}), emit(api.LogEntry{Line: `{"method":`}),
		emit(api.LogEntry{Notice: api.LogIncomplete, Line: "damaged"}))
}

func (s *storedRequests) client(n *fakeNode, caller api.Identity) *api.Client {
	server := newTestServer(n, WithIdentify(func(*http.Request) api.Identity { return caller }))
	server.backend.LogSearch = s
	return clientThrough(inProcessTransport{server.routes()})
}

var requestReader = api.Identity{Name: "ann", Role: fsm.RoleRead}

func TestRequestsAreGroupedOrListed(t *testing.T) {
	const misleading = `/"failed":true`
	stored := &storedRequests{requests: []api.RecordedRequest{
		{Method: "GET", Path: misleading, Status: 200, DurationMS: 1234, Slow: true, Count: 1},
		{Method: "GET", Path: "/orders/:id", Status: 500, DurationMS: 5, Failed: true, Count: 1},
		{Method: "GET", Path: "/orders/:id", Status: 500, DurationMS: 7, Failed: true, Count: 1},
		{Method: "GET", Path: "/orders/:id", Status: 500, DurationMS: 40, WorstMS: 90, Failed: true, Count: 10},
		{Method: "GET", Path: "/orders/:id", Status: 504, DurationMS: 29999, Failed: true, Slow: true, Count: 2},
	}}
	c := stored.client(startTwoProjects(t), requestReader)
	r, err := c.Requests(t.Context(), api.RequestQuery{})
	for i := range r.Groups {
		r.Groups[i].Last = r.Groups[i].Last.UTC()
	}
	want := []api.RequestGroup{
		{Service: "web", Method: "GET", Path: "/orders/:id", Status: 500, Count: 12, MedianMS: 40, WorstMS: 90,
			Last: time.Unix(3, 0).UTC()},
		{Service: "web", Method: "GET", Path: "/orders/:id", Status: 504, Count: 2, MedianMS: 29999, WorstMS: 29999,
			Last: time.Unix(4, 0).UTC()},
		{Service: "web", Method: "GET", Path: misleading, Status: 200, Count: 1, MedianMS: 1230, WorstMS: 1234,
			Last: time.Unix(0, 0).UTC()},
	}
	if err != nil || !slices.Equal(r.Groups, want) || len(r.Requests) != 0 || len(r.Notices) != 1 {
		t.Errorf("report = %+v, %v; want a notice and %+v", r, err, want)
	}
	for _, x := range []struct {
		failed, slow bool
		count        uint64
	}{{false, false, 15}, {true, false, 14}, {false, true, 3}, {true, true, 15}} {
		r, err := c.Requests(t.Context(), api.RequestQuery{Failed: x.failed, Slow: x.slow})
		if err != nil || r.Count != x.count {
			t.Errorf("%+v: count = %d, %v", x, r.Count, err)
		}
	}
	r, err = c.Requests(t.Context(), api.RequestQuery{Each: 2})
	if err != nil || r.Count != 15 || len(r.Groups) != 0 || len(r.Requests) != 2 ||
		r.Requests[0].Count != 10 || r.Requests[1].At.Unix() != 4 || r.Requests[1].Node != "n1" {
		t.Errorf("report = %+v, %v; want the last two, and the count of all", r, err)
	}
}

func TestRequestGroupsAreLimited(t *testing.T) {
	groups := requestGroups{}
	for i := range maxRequestGroups + 3 {
		groups.add(api.RecordedRequest{Method: "GET", Path: "/" + strconv.Itoa(i), Count: 1})
	}
	if all := groups.sorted(); len(all) != maxRequestGroups+1 || all[0].Path != api.OtherPaths || all[0].Count != 3 {
		t.Errorf("%d groups, first %+v; want the last three requests in one", len(all), all[0])
	}
}

func TestRequestsCarryTheCallersScope(t *testing.T) {
	stored, since := &storedRequests{}, time.Unix(1e9, 0)
	c := stored.client(startTwoProjects(t), stagingAdmin)
	_, err := c.Requests(t.Context(), api.RequestQuery{Services: []string{"prod-db"}, Since: since})
	if q := stored.query; err != nil || !slices.Equal(stored.projects, []string{"staging"}) ||
		!q.Requests || !q.Since.Equal(since) || !slices.Equal(q.Sources, []string{"prod-db"}) {
		t.Errorf("searched %+v in %v, %v; want only the requests of staging", q, stored.projects, err)
	}
	if _, err := c.Requests(t.Context(), api.RequestQuery{Project: "prod"}); !errors.Is(err, api.ErrForbidden) {
		t.Errorf("another project: %v, want it forbidden", err)
	}
}

func TestInvalidRequestQueries(t *testing.T) {
	c := new(storedRequests).client(startTwoProjects(t), requestReader)
	for _, query := range []string{
		"service=web/1", "service=..", "service=", "each=-1", "each=10001", "each=x", "since=noon",
	} {
		if _, err := c.Get(t.Context(), "/v1/requests?"+query); !errors.Is(err, api.ErrBadRequest) {
			t.Errorf("%s: error = %v, want a bad request", query, err)
		}
	}
	older := &fakeNode{Store: fsm.NewStore(), isLeader: true}
	initOlder := fsm.InitCluster{ClusterID: "c1", Level: fsm.DeploymentLevel - 1}
	if _, err := older.ProposeHere(t.Context(), initOlder); err != nil {
		t.Fatal(err)
	}
	_, err := new(storedRequests).client(older, requestReader).Requests(t.Context(), api.RequestQuery{})
	if !errors.Is(err, fsm.ErrLevel) {
		t.Errorf("before the upgrade is finished: %v, want %v", err, fsm.ErrLevel)
	}
}

func TestRefusalsDisplaceNoFailure(t *testing.T) {
	stored := &storedRequests{requests: []api.RecordedRequest{{Path: "/pay", Status: 500, Failed: true, Count: 1}}}
	for i := range maxRequestGroups + 10 {
		refusal := api.RecordedRequest{Path: "/" + strconv.Itoa(i), Status: 429, Reason: "rate_limit", Count: 100}
		stored.requests = append(stored.requests, refusal)
	}
	stored.requests = append(stored.requests, api.RecordedRequest{Path: "/report", Status: 200, Slow: true, Count: 1})
	c := stored.client(startTwoProjects(t), requestReader)

	r, err := c.Requests(t.Context(), api.RequestQuery{})
	if err != nil || r.Groups[0].Path != "/pay" || r.Groups[1].Path != "/report" || !r.Groups[2].Refusal {
		t.Errorf("first groups = %+v, %v; want the failed and the slow request before the refusals", r.Groups[:3], err)
	}

	r, err = c.Requests(t.Context(), api.RequestQuery{Each: 10})
	if err != nil || len(r.Requests) != 10 || r.Requests[0].Path != "/pay" || r.Requests[9].Path != "/report" {
		t.Errorf("requests = %+v, %v; want the latest refusals between the failed and the slow request", r.Requests, err)
	}
}

func TestOnlyRequestsOfNoServiceAreGroupedByHost(t *testing.T) {
	for service, want := range map[string]int{api.NoService: 2, "web": 1} {
		groups := requestGroups{}
		for _, host := range []string{"a.example", "b.example"} {
			groups.add(api.RecordedRequest{Service: service, Host: host, Path: "/", Status: 404, Count: 1})
		}

		if got := groups.sorted(); len(got) != want {
			t.Errorf("groups of %s = %+v, want %d", service, got, want)
		}
	}
}

func TestReadersSeeOnlyTheNetworkOfAClient(t *testing.T) {
	stored := &storedRequests{requests: []api.RecordedRequest{
		{Slow: true, Count: 1}, // as 1.0.0 stored it
		{Slow: true, Count: 1, ID: "a", Client: "2001:db8:1:2::3"},
		{Slow: true, Count: 1, ID: "b", Client: "198.51.100.7"},
	}}
	n := startTwoProjects(t)

	for role, want := range map[fsm.Role][]string{
		fsm.RoleRead:   {"", "2001:db8:1::/48", "198.51.100.0/24"},
		fsm.RoleDeploy: {"", "2001:db8:1:2::3", "198.51.100.7"},
	} {
		c := stored.client(n, api.Identity{Name: "ann", Role: role})
		listed, listErr := c.Requests(t.Context(), api.RequestQuery{Each: 10})
		grouped, groupErr := c.Requests(t.Context(), api.RequestQuery{})
		if err := errors.Join(listErr, groupErr); err != nil {
			t.Fatal(err)
		}

		var clients []string
		for _, r := range listed.Requests {
			clients = append(clients, r.Client)
		}
		if !slices.Equal(clients, want) || listed.Requests[1].ID != "a" {
			t.Errorf("role %s: requests = %+v, want IDs and the clients %q", role, listed.Requests, want)
		}
		if g := grouped.Groups; len(g) != 1 || g[0].LastID != "b" || g[0].LastClient != want[2] {
			t.Errorf("role %s: groups = %+v, want one whose last request is b, from %s", role, g, want[2])
		}
	}
}
