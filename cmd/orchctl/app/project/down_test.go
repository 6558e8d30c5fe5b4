package project_test

import (
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestDownDeletesWhatTheLastApplyOwned(t *testing.T) {
	for _, isolated := range []bool{false, true} {
		c := clitest.NewVolumeCluster(t)
		if isolated {
			c.Commit(fsm.PutProject{Name: "shop", Isolated: true})
		}
		os.Mkdir("uploads", 0o700)
		clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices: {db: {image: pg, volumes: ['data:/a', 'logs:/b', './uploads:/c']}}\nvolumes: {data: , logs: }\n")
		clitest.WriteTestFile(t, "prod.yaml", "volumes: {data: {external: true}}\n")
		clitest.WriteTestFile(t, "queue.yaml", "name: queue\nproject: shop\nimage: a:1\nprivate: true\nvolumes: [{name: jobs, target: /d}]\n")
		want := []string{"keep volume data:", "delete volume shop-logs", "keep volume shop-uploads-", "delete volume shop-jobs"}
		if !isolated {
			clitest.MustRun(t, "apply", "--yes") // the volume becomes external without a change of the spec
			want = []string{"keep volume data:", "delete volume logs", "keep volume uploads-", "keep volume jobs"}
		}
		clitest.MustRun(t, "apply", "-f", "compose.yaml", "-f", "prod.yaml", "--yes", "--share")
		clitest.MustRun(t, "apply", "-f", "queue.yaml")
		clitest.WriteTestFile(t, "all.yaml", clitest.MustRun(t, "get"))
		clitest.WantNoChange(t, c.FakeLeader, "all.yaml")
		clitest.WantOutput(t, "down --volumes --yes", want...)
	}
}

func TestDownKeepsWhatMayNotBeTheProjects(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	os.Mkdir("uploads", 0o700)
	clitest.WriteTestFile(t, "shop.yaml", `name: shop
services:
  db: {image: pg, volumes: ['data:/a', 'ext:/b', 'both:/c', './uploads:/d', '/anonymous']}
  web: {image: web, depends_on: [db]}
volumes: {data: , both: , ext: {external: true}}
`)
	clitest.WriteTestFile(t, "reader.yaml", "name: reader\nimage: a:1\nprivate: true\nvolumes: [{name: both, target: /d}]\n")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	clitest.MustRun(t, "apply", "-f", "reader.yaml", "--yes", "--share")
	wantPlan := func(args string, want ...string) {
		t.Helper()
		before := c.View().Applied
		_, plan, err := clitest.RunWithStreams(t, args)
		for _, line := range want {
			if !regexp.MustCompile(line).MatchString(plan) || err == nil || c.View().Applied != before {
				t.Errorf("%s: %v; want no change, and %q in\n%s", args, err, line, plan)
			}
		}
	}
	wantPlan("down -p shop", "remove service db", "keep volume data")
	wantPlan("down -p shop --volumes", "delete volume data", "delete volume db-anonymous", "keep volume ext: it is external",
		"keep volume both: service reader", `keep volume uploads-\w+: .*directory`)

	clitest.MustRun(t, "down", "-p", "shop", "--volumes", "--yes")
	clitest.WantServices(t, c.FakeLeader, "/reader:both")
	if got := strings.Join(c.View().ProjectVolumes("shop"), " "); !regexp.MustCompile(`^both ext uploads-\w+$`).MatchString(got) {
		t.Errorf("volumes = %s, want both, ext and uploads", got)
	}
	if got := clitest.EventOrder(c, "service-removing"); got != "web db" {
		t.Errorf("removed %s, want web before db", got)
	}
	clitest.WantOutput(t, "down -p shop", "nothing changed")
}

func TestDownOfAnIsolatedProjectNeedsNoFile(t *testing.T) {
	c := clitest.ServeTwoCopies(t, true)
	os.Remove("compose.yaml")
	clitest.MustRun(t, "down", "-p", "staging", "--yes")
	clitest.WantServices(t, c.FakeLeader, "live/cache live/db:db-data live/web")
	clitest.MustRun(t, "down", "-p", "staging", "--volumes", "--yes")
	if live, staging := c.View().ProjectVolumes("live"), c.View().ProjectVolumes("staging"); len(live) != 1 || len(staging) != 0 {
		t.Errorf("volumes of live = %v and of staging = %v, want only that of live", live, staging)
	}
	clitest.InterceptRequests(t, clitest.RespondAt("/v1/overview", `{"user":"ci","role":"deploy"}`))
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "down -p live --volumes --yes", api.ErrForbidden.Error())
}

func TestDownRemovesAServiceThatTheNodeHadNotYetApplied(t *testing.T) {
	c := clitest.ServeTwoCopies(t, true)
	var caughtUp atomic.Bool
	lagging := clitest.RespondAt("/v1/projects", `[{"name":"staging","services":[{"name":"staging-web"}]}]`)
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v1/owners" {
			caughtUp.Store(true)
		}
		return !caughtUp.Load() && lagging(w, r)
	})
	clitest.MustRun(t, "down", "-p", "staging", "--yes", "--wait", "30s")
	clitest.WantServices(t, c.FakeLeader, "live/cache live/db:db-data live/web")
}
