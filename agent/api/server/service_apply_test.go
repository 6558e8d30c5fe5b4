package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

// markGood marks the newest revision of acts as good.
func markGood(t *testing.T, n *fakeNode) {
	t.Helper()
	sv, _ := n.View().Service("acts")
	if _, err := n.ProposeHere(t.Context(), fsm.EndRollout{Service: "acts", Revision: sv.Newest().Number, Outcome: fsm.Good}); err != nil {
		t.Fatal(err)
	}
}

// The warning appears once, because two projects may use one name for different volumes.
func TestPlanWarnsOfSharedVolume(t *testing.T) {
	_, c := startLeader(t)
	db := func(name string) appspec.Spec {
		return appspec.Spec{Name: name, Image: "db:1", Routes: []string{"/" + name}, Volumes: []appspec.Volume{{Name: "data", Target: "/data"}}}.WithDefaults()
	}
	note := func(s appspec.Spec) string {
		p, err := c.Plan(t.Context(), s, api.ApplyOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return p.Note
	}
	if got := note(db("one")); got != "" {
		t.Errorf("note for the first service = %q, want none", got)
	}
	for _, name := range []string{"one", "two"} {
		if name == "two" && !strings.Contains(note(db(name)), "volume data is also used by one") {
			t.Errorf("note for the second service = %q, want a warning", note(db(name)))
		}
		if err := c.Apply(t.Context(), db(name), api.ApplyOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if got := note(db("two")); got != "" {
		t.Errorf("note for a service that already has the volume = %q, want none", got)
	}
}

func TestPlanOfRebuiltImage(t *testing.T) {
	n, c := startLeader(t)
	spec := appspec.Spec{Name: "acts", Image: "acts:1"}.WithDefaults()
	n.image = "sha256:0123456789abcdef"
	if err := c.Restart(t.Context(), "acts", ""); err != nil {
		t.Fatal(err)
	}
	if p, err := c.Plan(t.Context(), spec, api.ApplyOptions{}); err != nil || !p.Idle() {
		t.Errorf("the same image: %+v, %v", p, err)
	}
	n.image = "sha256:fedcba9876543210"
	p, err := c.Plan(t.Context(), spec, api.ApplyOptions{})
	if err != nil || p.Revision != 3 || !slices.Equal(p.Changes, []api.Change{{Key: "image (built again)", From: "0123456789ab", To: "fedcba987654"}}) || planActions(p) != "2:stand-in 1:renew" {
		t.Errorf("plan for a rebuilt image = %+v, %v", p, err)
	}
	if err := c.Apply(t.Context(), spec, api.ApplyOptions{Base: p.Base}); err != nil {
		t.Fatal(err)
	}
	if sv, _ := n.View().Service("acts"); sv.Newest().Build != 3 || sv.Newest().ImageID != n.image {
		t.Errorf("applied: %+v", sv.Newest())
	}
}

func TestRolloutOverTheAPI(t *testing.T) {
	n, c := startLeader(t)
	ctx := t.Context()
	markGood(t, n)
	spec := appspec.Spec{Name: "acts", Image: "acts:2"}.WithDefaults()
	p, err := c.Plan(ctx, spec, api.ApplyOptions{})
	if err != nil || p.Base != 1 || p.Revision != 2 || planActions(p) != "2:stand-in 1:renew" {
		t.Fatalf("plan %+v, %v", p, err)
	}
	if err := c.Apply(ctx, spec, api.ApplyOptions{Base: p.Base, Why: "release 2"}); err != nil {
		t.Fatal(err)
	}
	if err := c.Apply(ctx, appspec.Spec{Name: "acts", Image: "acts:3"}, api.ApplyOptions{Base: p.Base}); !errors.Is(err, fsm.ErrStale) {
		t.Errorf("applying a stale plan: %v, want ErrStale", err)
	}
	markGood(t, n)
	if err := c.Restart(ctx, "acts", "built again"); err != nil {
		t.Fatal(err)
	}
	list, err := c.History(ctx, "acts")
	if err != nil || len(list) != 3 || list[0].Build != 3 || list[0].Why != "built again" || list[0].Outcome != fsm.Rolling ||
		list[1].By != "root on n1" || list[1].Why != "release 2" || !slices.Equal(list[1].Changes, []api.Change{{Key: "image", From: "acts:1", To: "acts:2"}}) {
		t.Fatalf("history %+v, %v", list, err)
	}
	markGood(t, n)
	r, err := c.RollBack(ctx, "acts", 0, "slow")
	if err != nil || r != (api.RolledBack{Service: "acts", Left: 3, To: 2}) {
		t.Errorf("rolled back to the build before: %+v, %v", r, err)
	}
	r, err = c.RollBack(ctx, "acts", 1, "slower")
	if err != nil || r != (api.RolledBack{Service: "acts", Left: 4, To: 1}) {
		t.Errorf("rolled back to the first: %+v, %v", r, err)
	}
	if sv, _ := n.View().Service("acts"); sv.Spec.Image != "acts:1" || sv.Newest().Why != "slower" {
		t.Errorf("service %+v", sv.Newest())
	}
	for what, err := range map[string]error{
		"revision 9":  errorOf(c.RollBack(ctx, "acts", 9, "")),
		"unknown":     errorOf(c.RollBack(ctx, "nothing", 0, "")),
		"no history":  errorOf(c.History(ctx, "nothing")),
		"no restart":  c.Restart(ctx, "nothing", ""),
		"a bad spec":  errorOf(c.Plan(ctx, appspec.Spec{Name: "acts"}, api.ApplyOptions{})),
		"a bad base":  errorOfPost(n, "/v1/services?base=x", spec),
		"a bad body":  errorOfPost(n, "/v1/services/acts/rollback", map[string]string{"into": "1"}),
		"no deadline": c.DrainNode(ctx, "n1", 0),
		"no node":     c.DrainNode(ctx, "n9", time.Minute),
	} {
		var refused *api.Error
		if !errors.As(err, &refused) || refused.Code == "internal" {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// errorOfPost sends a request that no method of Client would.
func errorOfPost(n *fakeNode, path string, body any) error {
	text, _ := json.Marshal(body)
	w := httptest.NewRecorder()
	newTestServer(n, asAdmin).routes().ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, bytes.NewReader(text)))
	if w.Code == http.StatusOK {
		return nil
	}
	return api.DecodeError(w.Code, w.Body.Bytes())
}

func errorOf[T any](_ T, err error) error { return err }

func TestApplyRefusesAnInvalidAllowEntry(t *testing.T) {
	_, c := startLeader(t)
	err := c.Apply(t.Context(), appspec.Spec{Name: "web", Image: "web:1", Allow: []string{"office"}},
		api.ApplyOptions{})
	if err == nil || !strings.Contains(err.Error(), "allow[0]: expected an IP address") {
		t.Errorf("error = %v, want a fault of allow[0]", err)
	}
}

func TestClashesWithinAFileAreFound(t *testing.T) {
	n, c := startLeader(t)
	if _, err := n.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	aliased := privateSpec("two")
	aliased.Aliases = []string{"one"}
	for want, second := range map[string]appspec.Spec{
		"service two: port 8080 belongs to service one":     privateSpec("two", 8080),
		"service two: alias one is the name of service one": aliased,
	} {
		if err := c.CheckTogether(t.Context(), []appspec.Spec{privateSpec("one", 8080), second}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func privateSpec(name string, ports ...int) appspec.Spec {
	spec := appspec.Spec{Name: name, Image: "x", Private: true}.WithDefaults()
	for _, p := range ports {
		spec.Ports = append(spec.Ports, appspec.PublishedPort{Public: p, Container: 80})
	}
	return spec
}

func planActions(p api.Plan) string {
	var out []string
	for _, r := range p.Rows {
		out = append(out, fmt.Sprintf("%d:%s", r.Number, r.Action))
	}
	return strings.Join(out, " ")
}

func TestRangeWithoutTargetIsNoted(t *testing.T) {
	n, client := startLeader(t)
	if _, err := n.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: n.View().Applied}); err != nil {
		t.Fatal(err)
	}

	for scale, want := range map[string]string{
		"{min: 2, max: 10}":                    "every 20 requests under /api/ in 2m",
		"{min: 2}":                             "{min: 2, max: 10, workers: N}",
		"{max: 5, count: all}":                 "every 20 requests in 2m",
		"{}":                                   "",
		"{max: 1}":                             "",
		"{min: 2, max: 2}":                     "",
		"{max: 5, workers: 4}":                 "",
		"{max: 5, cpu: 50}":                    "",
		"{max: 5, requests_per_container: 20}": "",
	} {
		specs, err := specfile.Parse("web.yaml", []byte("name: web\nimage: web\nprivate: true\nscale: "+scale))
		if err != nil {
			t.Fatal(err)
		}

		p, err := client.Plan(t.Context(), specs[0], api.ApplyOptions{})
		if err != nil {
			t.Fatal(err)
		}

		isNoted := strings.Contains(p.Note, "scale has no target")
		if isNoted != (want != "") || !strings.Contains(p.Note, want) {
			t.Errorf("note on %s = %q, want %q", scale, p.Note, want)
		}
	}
}
