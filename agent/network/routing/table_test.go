package routing

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"orch/agent/ops/status"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
	"orch/scripts/testkit/fixture"
)

func TestTableDialsOwnContainersDirectly(t *testing.T) {
	v := fixture.NewStore(t).View()
	got := Table(v, "n2", NewLocalRestarts(func() {}))
	if got.Index != v.Applied || len(got.Services) != 1 {
		t.Fatalf("table %+v", got)
	}
	want := []proxy.Row{
		{Number: 1, Generation: 1, Build: 1, Node: "n1", Addr: "10.0.0.1:8000"},
		{Number: 2, Generation: 1, Build: 1, Node: "n2", Addr: "172.17.0.9:8000", Direct: true},
		{Number: 3, Generation: 1, Build: 1, Node: "n2", Addr: "172.17.0.9:8000", Direct: true, Draining: true},
	}
	rows := got.Services[0].Rows
	if len(rows) != len(want) {
		t.Fatalf("rows %+v, want %+v", rows, want)
	}
	for i := range want {
		if rows[i] != want[i] {
			t.Errorf("row %+v, want %+v", rows[i], want[i])
		}
	}
}

func TestTableHasTheSpecsProxySettings(t *testing.T) {
	s := fixture.NewStore(t)
	fixture.Apply(t, s, s.View().Applied+1, fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
	spec := appspec.Spec{
		Name: "shop", Image: "x", Routes: []string{"/shop"}, StripPrefix: true, Hosts: []string{"www.shop.example"}, Page: "<p>Soon", Scale: appspec.Scale{Count: appspec.AllRequests},
		Headers: map[string]string{"B": "2", "A": ""}, Redirect: map[string]string{"WWW.shop.example": "https://shop.example", "/Old/": "/new"},
	}
	fixture.Apply(t, s, s.View().Applied+1, fsm.PutService{Spec: spec.WithDefaults()})
	fixture.Apply(t, s, s.View().Applied+1, fsm.PutService{Spec: appspec.Spec{Name: "db", Image: "x", Protocol: appspec.TCP}.WithDefaults()})
	for _, sv := range Table(s.View(), "n1", NewLocalRestarts(func() {})).Services {
		if isShop := sv.Name == "shop"; sv.StripPrefix != isShop || sv.CountAll != isShop || (sv.Page == "<p>Soon") != isShop || sv.TCP != (sv.Name == "db") {
			t.Errorf("%+v", sv)
		}
		if sv.Name == "shop" && (!slices.Equal(sv.Headers, []proxy.Header{{Name: "A"}, {Name: "B", Value: "2"}}) ||
			!slices.Equal(sv.Redirects, []proxy.Redirect{{From: "/Old", To: "/new"}, {From: "www.shop.example", To: "https://shop.example"}})) {
			t.Errorf("headers %v, redirects %v", sv.Headers, sv.Redirects)
		}
	}
}

// During a rolling update the containers may use different protocols.
func TestTableHasEachContainersProtocol(t *testing.T) {
	s := fixture.NewStore(t)
	fixture.Apply(t, s, s.View().Applied+1, fsm.SetLevel{Level: 8, Seen: 1 << 20})
	fixture.Apply(t, s, s.View().Applied+1, fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "acts", Protocol: appspec.HTTP2}.WithDefaults()})
	fixture.Apply(t, s, s.View().Applied+1, fsm.Place{Service: "acts", Number: 4, Node: "n1", Port: 8003})
	fixture.Apply(t, s, s.View().Applied+1, fsm.Observe{Node: "n1", Service: "acts", Number: 4, Generation: 1, Phase: fsm.Running})
	row, _ := s.View().Container("acts", 4)
	fixture.Apply(t, s, s.View().Applied+1, fsm.SetStatus{Row: row.Row(), Status: true})
	rows := Table(s.View(), "n1", NewLocalRestarts(func() {})).Services[0].Rows
	if len(rows) != 4 {
		t.Fatalf("%+v", rows)
	}
	for _, r := range rows {
		if r.HTTP2 != (r.Number == 4) {
			t.Errorf("%+v", r)
		}
	}
}

// A route appears once in each form that clients send.
func TestTableHasEachRouteOnce(t *testing.T) {
	s := fixture.NewStore(t)
	for _, sv := range []appspec.Spec{{Name: "late"}, {Name: "cafe", Routes: []string{"/caf%C3%A9", "/menu/"}}} {
		sv.Image = "x"
		fixture.Apply(t, s, s.View().Applied+1, fsm.PutService{Spec: sv.WithDefaults()})
	}
	got := map[string][]string{}
	for _, sv := range Table(s.View(), "n1", NewLocalRestarts(func() {})).Services {
		got[sv.Name] = sv.Routes
	}
	want := map[string][]string{"acts": {"/"}, "late": {}, "cafe": {"/caf%C3%A9", "/café", "/menu"}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if i := status.ImpairedRoutes(s.View()); len(i) != 1 || i[0].Reason != "late declares /, which acts declared first" {
		t.Errorf("status says %+v", i)
	}
}

func TestTableHasHosts(t *testing.T) {
	s := fixture.NewStore(t)
	fixture.Apply(t, s, s.View().Applied+1, fsm.SetLevel{Level: 6, Seen: 1 << 20})
	for _, c := range []fsm.PutService{
		{Spec: appspec.Spec{Name: "shop", Hosts: []string{"Shop.example.", "*.example"},
			Routes: []string{"/", "/menu/"}}},
		{Spec: appspec.Spec{Name: "late", Hosts: []string{"shop.example"}, Routes: []string{"/", "/late"}},
			Shadowed: true},
	} {
		c.Spec.Image = "x"
		c.Spec = c.Spec.WithDefaults()
		fixture.Apply(t, s, s.View().Applied+1, c)
	}
	got := map[string][]string{}
	for _, sv := range Table(s.View(), "n1", NewLocalRestarts(func() {})).Services {
		got[sv.Name] = sv.Routes
	}
	want := map[string][]string{"acts": {"/"}, "shop": {"shop.example/", "shop.example/menu", "*.example/", "*.example/menu"}, "late": {"shop.example/late"}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if i := status.ImpairedRoutes(s.View()); len(i) != 1 || i[0].Reason != "late declares shop.example/, which shop declared first" || !strings.Contains(i[0].Meaning, "give late its own routes or hosts") {
		t.Errorf("status says %+v", i)
	}
}

func TestTableKeepsOldHealthPathDuringRollout(t *testing.T) {
	s := fixture.NewStore(t)
	spec := appspec.Spec{Name: "acts", Image: "acts", Health: appspec.Health{Path: "/new"}}.WithDefaults()
	fixture.Apply(t, s, s.View().Applied+1, fsm.PutService{Spec: spec})
	got := Table(s.View(), "n1", NewLocalRestarts(func() {})).Services[0]
	if got.HealthPath != "/new" || got.Rows[0].HealthPath != "/api/v1/_health" {
		t.Errorf("asked at %q, row 1 at %q", got.HealthPath, got.Rows[0].HealthPath)
	}
	fixture.Apply(t, s, s.View().Applied+1, fsm.SetLevel{Level: 8, Seen: 1 << 20})
	for _, kind := range []string{appspec.HealthNone, appspec.HealthHTTP} {
		spec.Health.Type = kind
		fixture.Apply(t, s, s.View().Applied+1, fsm.PutService{Spec: spec})
		got = Table(s.View(), "n1", NewLocalRestarts(func() {})).Services[0]
		if checked := kind == appspec.HealthHTTP; (got.HealthPath != "") != checked || got.Rows[0].NoHTTPCheck || got.Rows[0].HealthPath == "" {
			t.Errorf("with type %s: asked at %q, row 1 %+v", kind, got.HealthPath, got.Rows[0])
		}
	}
}

func TestTargetsIncludeUnhealthyContainers(t *testing.T) {
	s := fixture.NewStore(t)
	row, _ := s.View().Container("acts", 1)
	fixture.Apply(t, s, s.View().Applied+1, fsm.SetStatus{Row: row.Row(), Status: false})
	want := []proxy.Target{
		{Number: 1, Generation: 1, Node: "n1", Fallback: true},
		{Number: 2, Generation: 1, Node: "n2", IP: netip.MustParseAddr("172.17.0.9")},
	}
	if got := portTargets(s.View(), "acts", "n2", NewLocalRestarts(func() {})); !slices.Equal(got, want) {
		t.Errorf("targets = %+v, want %+v", got, want)
	}
}

func TestOnlyTheInitialRolloutIsAFirstStart(t *testing.T) {
	for outcomes, want := range map[[2]fsm.Outcome]bool{
		{fsm.Failed, fsm.Rolling}: true, {fsm.Good, fsm.Rolling}: false, {fsm.Replaced, fsm.Failed}: false,
	} {
		web := fsm.Service{Name: "web", Revisions: []fsm.Revision{{Outcome: outcomes[0]}, {Outcome: outcomes[1]}}}
		table := Table(&fsm.State{Services: []fsm.Service{web}}, "n1", NewLocalRestarts(func() {}))
		if got := table.Services[0].FirstStart; got != want {
			t.Errorf("%v: first start = %t, want %t", outcomes, got, want)
		}
	}
}

func TestRoundsRotateOnlyWhileAnUpdateHasARegression(t *testing.T) {
	for since, want := range map[int64]bool{0: false, 1000: true} {
		update := fsm.Revision{Number: 2, Build: 2, Outcome: fsm.Rolling, Regression: fsm.Regression{Since: since}}
		web := fsm.Service{Name: "web", Revisions: []fsm.Revision{update}}
		v := &fsm.State{Level: fsm.SafeDefaultsLevel, Services: []fsm.Service{web}}

		if got := Table(v, "n1", NewLocalRestarts(func() {})).Services[0].RotateRounds; got != want {
			t.Errorf("regression since %d: rotates rounds = %t, want %t", since, got, want)
		}
	}
}
