package ui

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

const rollBackShop = `{"action":"project-rollback","project":"shop","deployment":1}`

// deployShop makes a deployment for each version. Its values are those that expect looks for.
func (c *testCluster) deployShop(versions ...int) {
	for _, version := range versions {
		secret := fmt.Sprint("s3cret", version)
		c.commit(fsm.PutService{Spec: specfile.Normalize(appspec.Spec{Name: "cart", Project: "shop", Private: true,
			Image: fmt.Sprint("cart:", version), Env: map[string]string{"KEY": secret},
			Command: []string{"serve", "--password", secret}})})
	}
	c.watch(time.Second)
}

func (c *testCluster) wantCartImage(want string) {
	c.t.Helper()
	if sv, _ := c.View().Service("cart"); sv.Spec.Image != want {
		c.t.Fatalf("image = %s, want %s", sv.Spec.Image, want)
	}
}

func TestProjectRollbackRunsOnlyItsPlan(t *testing.T) {
	withCluster(t, fsm.RoleDeploy, func(t *testing.T, c *testCluster) {
		c.deployShop(1, 2)
		c.expect(`{"service":"cart","key":"image","from":"cart:2","to":"cart:1"}`, "POST /api/preview", rollBackShop)
		outdated := c.confirmation(rollBackShop)
		c.deployShop(3)
		c.expect("400", "POST /api/run", outdated)
		c.wantCartImage("cart:3")

		c.expect(`"rollback":{"deployment":4}`, "POST /api/run", c.confirmation(rollBackShop))
		c.wantCartImage("cart:1")
		c.expect("nothing would change", "POST /api/preview", rollBackShop)
		c.expect("Undo the rollback: return shop to deployment 3", "POST /api/preview",
			`{"action":"project-rollback","project":"shop","deployment":3}`)
	})
}

func TestProjectRollbackRespectsAndReleasesTheLock(t *testing.T) {
	withCluster(t, fsm.RoleDeploy, func(t *testing.T, c *testCluster) {
		c.deployShop(1, 2)
		c.commit(fsm.LockProject{Project: "shop", ID: "first", By: "ci"})
		c.expect("locked by an apply of ci", "POST /api/run", c.confirmation(rollBackShop))
		c.wantCartImage("cart:2")

		c.commit(fsm.UnlockProject{Project: "shop", ID: "first", By: "ci"})
		c.expect("200 OK", "POST /api/run", c.confirmation(rollBackShop))
		c.commit(fsm.LockProject{Project: "shop", ID: "second", By: "ci"})
	})
}

func TestProjectActionsRefuseBadRequests(t *testing.T) {
	withCluster(t, fsm.RoleDeploy, func(t *testing.T, c *testCluster) {
		c.deployShop(1, 2)
		for _, tc := range [][2]string{
			{`"data-rollback","deployment":1`, "requires admin"},
			{`"project-rollback"`, "one of its deployments"},
			{`"env-set","variable":"A"`, "at least one of its services"},
			{`"env-set","variable":"A","services":["web"]`, "no such service in project"},
			{`"env-set","variable":"A=s3cret","services":["cart"]`, "expected a name without ="},
			{`"env-set","variable":"A","services":["cart"],"value":"s3cret"`, "unknown field"},
		} {
			c.expect(tc[1], "POST /api/preview", `{"project":"shop","action":`+tc[0]+`}`)
		}
		setVariable := c.server.previews.add(&preview{needsValue: true})
		c.expect("got no value", "POST /api/run", `{"id":"`+setVariable+`"}`)
		c.expect("at most 128 KiB", "POST /api/run", `{"value":"`+strings.Repeat("s3cret", 30_000)+`"}`)
		c.watch(time.Second) // net/http waits before it closes a connection with an unread body
	})
}

func TestScopedAdminRestoresDataButDrainsNoNode(t *testing.T) {
	got := allowedActions(api.Overview{Role: fsm.RoleAdmin, Projects: "shop"})
	if !slices.Contains(got, "data-rollback") || slices.Contains(got, "drain") {
		t.Errorf("actions = %v, want data-rollback and not drain", got)
	}
}

func TestConfirmationNeedsWhatWasAskedFor(t *testing.T) {
	rollback := preview{needsProjectName: true, request: actionRequest{Project: "shop"}}
	for name, valid := range map[string]bool{"shop": true, "": false, "Shop": false} {
		if err := rollback.confirm(confirmation{Project: name}); (err == nil) != valid {
			t.Errorf("name %q: error = %v, want valid = %t", name, err, valid)
		}
	}
	for typed, want := range map[string]string{"a\nb\n": "a\nb", " a ": " a ", "\n": ""} {
		set := preview{needsValue: true}
		if err := set.confirm(confirmation{Value: typed}); set.value != want || (err != nil) != (want == "") {
			t.Errorf("value %q = %q, %v; want %q, and an error only if that is empty", typed, set.value, err, want)
		}
	}
}

func TestTrafficIsSummedByTime(t *testing.T) {
	history := func(start int64, traffic ...*api.Traffic) (h api.StatsHistory) {
		for i, figures := range traffic {
			point := api.StatsPoint{At: time.Unix(start+int64(i), 0)}
			point.Traffic = figures
			h.Points = append(h.Points, point)
		}
		return h
	}
	some := &api.Traffic{RequestRate: 3, ErrorRate: 1}
	points := sumTraffic([]api.StatsHistory{history(1, some, some, nil), {}, history(2, some, nil, some)}).Points
	if len(points) != 2 || points[0].At.Unix() != 2 || points[1].Traffic != nil {
		t.Fatalf("points = %+v, want second 2, and second 3 as a gap", points)
	}
	if got := points[0].Traffic; got.RequestRate != 6 || got.ErrorRate != 2 {
		t.Errorf("traffic = %+v, want 6 requests and 2 errors", got)
	}
}

func TestRequestsCountWhereTheyEnterAProject(t *testing.T) {
	services := []api.ServiceStatus{
		{Name: "routed"},
		{Name: "published", Private: true, Ports: []appspec.PublishedPort{{Public: 9000}}},
		{Name: "private", Private: true},
	}
	for i, want := range services {
		if got := entryServices(services[i:]); len(got) != 1 || got[0].Name != want.Name {
			t.Errorf("entry services = %+v, want only %s", got, want.Name)
		}
	}
}

func TestLateCancelDoesNotBecomeARestore(t *testing.T) {
	for _, inTime := range []bool{true, false} {
		committed := false
		rollBack := func(_ *api.Client, _ context.Context, _ string, request api.ProjectRollbackRequest) (
			api.ProjectRollbackPlan, error) {
			committed = committed || !request.Dry
			return api.ProjectRollbackPlan{Cancels: inTime}, nil
		}
		confirmed := api.ProjectRollbackPlan{Cancels: true}
		err := new(preview).commitRollback(rollBack, api.ProjectRollbackRequest{Dry: true}, confirmed)(t.Context(), nil)
		if committed != inTime || (err == nil) != inTime {
			t.Errorf("in time = %t: committed = %t, error = %v", inTime, committed, err)
		}
	}
}
