package api

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"testing"

	"orch/fsm"
)

// handlerTransport serves requests without a network.
type handlerTransport http.HandlerFunc

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response := httptest.NewRecorder()
	h(response, r)
	return response.Result(), nil
}

func clientOf(h http.HandlerFunc) *Client {
	return &Client{http: &http.Client{Transport: handlerTransport(h)}, base: "http://" + socketHost}
}

// respondWith serves a body for each path, and has no other routes.
func respondWith(bodies map[string]string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if body, ok := bodies[r.URL.Path]; ok {
			io.WriteString(w, body)
		} else {
			http.NotFound(w, r)
		}
	}
}

func TestOverviewOfAnOlderNodeHasStates(t *testing.T) {
	status := `{"services": [{"name": "web", "desired": 2, "healthy": 1}, {"name": "db", "state": "sleeping"}]}`
	rows := `[{"phase": "running", "status": true}, {"phase": "stopped", "reason": "exited; relaunches so far: 3"},
		{"phase": "draining"}, {"phase": "starting"}, {"phase": "running", "state": "unknown"}]`
	wantServices := []ServiceStatus{
		{Name: "web", Desired: 2, Healthy: 1, Ready: 1, State: StateUnhealthy, Cause: "see 'orchctl ps web'"},
		{Name: "db", State: StateSleeping},
	}
	wantStates := []State{StateHealthy, StateCrashing, StateStopping, "starting", StateUnknown}
	for name, bodies := range map[string]map[string]string{
		"with the route":    {"/v1/overview": `{"node": "n1", "status": ` + status + `, "containers": ` + rows + `}`},
		"without the route": {"/v1/node/report": `{"node": "n1"}`, "/v1/status": status, "/v1/ps": rows},
	} {
		o, err := clientOf(respondWith(bodies)).Overview(t.Context())
		if err != nil || o.Node != "n1" || len(o.Containers) != len(wantStates) {
			t.Fatalf("%s: overview = %+v, %v; want that of n1 with %d containers", name, o, err, len(wantStates))
		}
		if !reflect.DeepEqual(o.Status.Services, wantServices) {
			t.Errorf("%s: services = %+v, want %+v", name, o.Status.Services, wantServices)
		}
		for i, r := range o.Containers {
			if derived := r.State != StateUnknown; r.State != wantStates[i] || r.RestartsUnknown != derived {
				t.Errorf("%s: container %d = %+v, want state %s", name, i, r, wantStates[i])
			}
		}
	}
}

func TestOwnersOfAnOlderNodeComeFromItsSpecs(t *testing.T) {
	bodies := map[string]string{"/v1/status": `{"services": [{"name": "web"}]}`}
	c := clientOf(respondWith(bodies))
	if o, err := c.Owners(t.Context()); err != nil || len(o.Services) != 0 {
		t.Errorf("without specs: owners = %+v, %v; want none", o, err)
	}
	bodies["/v1/services/web"] = `{"name": "web", "project": "shop"}`
	if o, err := c.Owners(t.Context()); err != nil || o.Services["web"] != "shop" {
		t.Errorf("owners = %+v, %v; want web in shop", o, err)
	}
}

func TestRestartOnAnOlderNodeNamesItsRevision(t *testing.T) {
	c := clientOf(respondWith(map[string]string{
		"/v1/services/web/restart":   "{}",
		"/v1/services/web/revisions": `[{"revision": 3, "from": 1}, {"revision": 2}, {"revision": 1}]`,
	}))
	if r, err := c.RestartService(t.Context(), "web", ""); err != nil || r.Revision != 2 {
		t.Errorf("restart = %+v, %v; want revision 2, which 3 has rolled back", r, err)
	}
}

func TestOlderNodeDoesNotSupportNoCreate(t *testing.T) {
	older := clientOf(func(w http.ResponseWriter, r *http.Request) {
		var request struct {
			Repository string `json:"repository"`
		}
		reply(w, struct{}{}, readJSON(w, r, &request))
	})
	_, err := older.InitBackups(t.Context(), BackupInitRequest{NoCreate: true})
	if !errors.Is(err, errors.ErrUnsupported) || !errors.Is(err, ErrBadRequest) {
		t.Errorf("with no_create: error = %v, want a bad request that is unsupported", err)
	}
	_, err = older.InitBackups(t.Context(), BackupInitRequest{Replace: true})
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("with another key: error = %v, want a plain bad request", err)
	}
}

func TestResponsesOfAnOlderNodeGetCodes(t *testing.T) {
	o, err := clientOf(respondWith(map[string]string{"/v1/overview": `{
		"status": {"pending": [{"what": "roll out web revision 2"}, {"what": "start db", "code": "other"}]},
		"containers": [{"state": "crashing", "reason": "cannot run on n1: no image"},
			{"state": "crashing", "reason": "exit code 1: out of memory", "code": "other"}]}`})).Overview(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got := []fsm.Cause{o.Status.Pending[0].Cause, o.Status.Pending[1].Cause, {Code: o.Containers[0].Code},
		{Code: o.Containers[1].Code}}
	want := []fsm.Cause{{Code: fsm.CauseRollOut, Service: "web"}, {Code: fsm.CauseOther}, {Code: fsm.CauseCannotRun}, {Code: fsm.CauseOther}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("causes = %+v, want %+v", got, want)
	}
}
