package server

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

var goHeader = http.Header{"User-Agent": {"Go-http-client/1.1"}}

// postActs sends a new image for acts, without the parameters of this release's client.
func postActs(n *fakeNode, path string, header http.Header) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader(`{"name":"acts","image":"acts:2"}`))
	r.Header = header.Clone()
	w := httptest.NewRecorder()
	newTestServer(n, asAdmin).routes().ServeHTTP(w, r)
	return w
}

// applyUnchangedActs does what orchctl does for an unchanged file, and reports whether it had to store marks.
func applyUnchangedActs(t *testing.T, c *api.Client) bool {
	t.Helper()
	spec := appspec.Spec{Name: "acts", Image: "acts:1"}.WithDefaults()
	p, err := c.Plan(t.Context(), spec, api.ApplyOptions{})
	if err != nil || !p.Idle() {
		t.Fatalf("plan = %+v, %v, want no change", p, err)
	}
	if err := c.Apply(t.Context(), spec, api.ApplyOptions{}); err != nil {
		t.Fatal(err)
	}
	return p.StoresMarks
}

func startLeaderAt(t *testing.T, level int) (*fakeNode, *api.Client) {
	t.Helper()
	n, c := startLeader(t)
	if _, err := n.ProposeHere(t.Context(), fsm.SetLevel{Level: level, Seen: n.View().Applied}); err != nil {
		t.Fatal(err)
	}
	return n, c
}

func TestClientsThatAreNotRefusedAsOld(t *testing.T) {
	const asApply = "?keep_project=1"
	typed := http.Header{"User-Agent": {"Go-http-client/1.1"}, "Content-Type": {"application/json"}}
	curl := http.Header{"User-Agent": {"curl/8.5.0"}}
	for name, tt := range map[string]struct {
		level   int
		applied bool
		query   string
		header  http.Header
	}{
		"before the upgrade is finished": {fsm.SafeDefaultsLevel - 1, true, asApply, goHeader},
		"a service of 1.0.0":             {fsm.SafeDefaultsLevel, false, asApply, goHeader},
		"a restore":                      {fsm.SafeDefaultsLevel, true, "?shadowed=1", goHeader},
		"curl":                           {fsm.SafeDefaultsLevel, true, asApply, curl},
		"a Go program":                   {fsm.SafeDefaultsLevel, true, "", goHeader},
		"a Go program with a type":       {fsm.SafeDefaultsLevel, true, asApply, typed},
	} {
		n, c := startLeaderAt(t, tt.level)
		if tt.applied {
			applyUnchangedActs(t, c)
		}

		w := postActs(n, "/v1/services"+tt.query, tt.header)
		if sv, _ := n.View().Service("acts"); w.Code != http.StatusOK || sv.Spec.Image != "acts:2" {
			t.Errorf("%s: response = %d %s, image = %s, want acts:2", name, w.Code, w.Body, sv.Spec.Image)
		}
	}
}

func TestOldOrchctlIsRefusedFromItsPlanOn(t *testing.T) {
	n, c := startLeaderAt(t, fsm.SafeDefaultsLevel)
	if first, second := applyUnchangedActs(t, c), applyUnchangedActs(t, c); !first || second {
		t.Errorf("stores_marks = %t and then %t, want it only the first time", first, second)
	}

	adopts := goHeader.Clone()
	adopts.Set(api.DeploymentHeader, url.QueryEscape(`{"id":"d1","command":"apply"}`))
	for path, header := range map[string]http.Header{
		"/v1/plan?keep_project=1": goHeader, "/v1/services?keep_project=1": goHeader, "/v1/services": adopts,
	} {
		w := postActs(n, path, header)
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "install version 2.0.0") {
			t.Errorf("%s: response = %d %s, want a refusal that names the version", path, w.Code, w.Body)
		}
	}
	if sv, _ := n.View().Service("acts"); sv.Newest().Number != 1 {
		t.Errorf("revision = %d, want 1", sv.Newest().Number)
	}
}
