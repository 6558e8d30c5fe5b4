package server

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// stagingClient returns a client of the user who is scoped to staging.
func stagingClient(t *testing.T, n *fakeNode) *api.Client {
	return serveAs(t, n, WithIdentify(func(*http.Request) api.Identity { return stagingAdmin }))
}

func scaledSpec(name string, count int) appspec.Spec {
	spec := appspec.Spec{Name: "staging-" + name, Image: "staging-db", Project: "staging", Private: true,
		Scale: appspec.Scale{Min: count, Max: count}}
	spec.Separated.Services = map[string]string{name: spec.Name}
	return spec.WithDefaults()
}

func TestPlanRefusesWhatExceedsAShare(t *testing.T) {
	c := stagingClient(t, startTwoProjects(t))
	if _, err := c.Plan(t.Context(), scaledSpec("a", 249), api.ApplyOptions{}); err != nil {
		t.Errorf("plan within the share: %v", err)
	}
	if _, err := c.Plan(t.Context(), scaledSpec("a", 250), api.ApplyOptions{}); !errors.Is(err, fsm.ErrLimit) {
		t.Errorf("plan of 251 ports: error = %v, want ErrLimit", err)
	}
	err := c.CheckTogether(t.Context(), []appspec.Spec{scaledSpec("a", 200), scaledSpec("b", 50)})
	if !errors.Is(err, fsm.ErrLimit) {
		t.Errorf("check of 251 ports: error = %v, want ErrLimit", err)
	}
	var large []appspec.Spec
	for i := range 35 {
		large = append(large, scaledSpec(fmt.Sprint("s", i), 1))
		large[i].Env = map[string]string{"A": strings.Repeat("x", 60_000)}
	}
	if err := c.CheckTogether(t.Context(), large[:34]); err != nil {
		t.Errorf("check of specs that fit: %v", err)
	}
	if err := c.CheckTogether(t.Context(), large); !errors.Is(err, fsm.ErrLimit) {
		t.Errorf("check of over 2 MiB of specs: error = %v, want ErrLimit", err)
	}
}

func TestScopedUserLearnsOfAFullClusterButNotWhoFillsIt(t *testing.T) {
	n := startTwoProjects(t)
	for _, name := range []string{"prod-a", "prod-b"} {
		spec := appspec.Spec{Name: name, Image: name, Private: true, Scale: appspec.Scale{Min: 499, Max: 499}}
		if _, err := n.ProposeHere(t.Context(), fsm.PutService{Spec: spec.WithDefaults()}); err != nil {
			t.Fatal(err)
		}
	}
	c := stagingClient(t, n)
	err := c.CheckTogether(t.Context(), []appspec.Spec{scaledSpec("a", 1)})
	if !errors.Is(err, fsm.ErrLimit) || !strings.Contains(err.Error(), "the limit is 1000 (staging: 1):") {
		t.Errorf("error = %v, want ErrLimit that names only staging", err)
	}
	list, err := c.Projects(t.Context())
	if err != nil || len(list) != 1 || list[0].Usage.Ports != 1 || list[0].Share.Ports != 250 {
		t.Errorf("projects = %+v, %v; want staging with 1 of 250 ports", list, err)
	}
}

func TestCheckNeedsLittleMemoryForWhatWasOmitted(t *testing.T) {
	n := startTwoProjects(t)
	item := api.CheckedSpec{Spec: scaledSpec("a", 1), Query: "omitted=65536"}
	a, errA := normalizeCheckedSpec(item, n.View())
	b, errB := normalizeCheckedSpec(item, n.View())
	if err := errors.Join(errA, errB); err != nil || unsafe.StringData(a.Env["_"]) != unsafe.StringData(b.Env["_"]) {
		t.Errorf("two specs do not share their padding: %v", err)
	}
	list := slices.Repeat([]appspec.Spec{scaledSpec("a", 1)}, fsm.MaxServiceAddress+1)
	if err := stagingClient(t, n).CheckTogether(t.Context(), list); !errors.Is(err, fsm.ErrLimit) {
		t.Errorf("check of %d specs: error = %v, want ErrLimit", len(list), err)
	}
}

func TestRestoreBringsItsManualScale(t *testing.T) {
	n := startTwoProjects(t)
	spec := appspec.Spec{Name: "web", Image: "web", Private: true, Scale: appspec.Scale{Min: 1, Max: 5}}.WithDefaults()
	admin := WithIdentify(func(*http.Request) api.Identity { return api.Identity{Name: "ann", Role: fsm.RoleAdmin} })
	err := serveAs(t, n, admin).Apply(t.Context(), spec, api.ApplyOptions{Shadowed: true, Manual: 3})
	if sv, _ := n.View().Service("web"); err != nil || sv.Manual != 3 {
		t.Errorf("manual scale = %d, %v; want 3", sv.Manual, err)
	}
}
