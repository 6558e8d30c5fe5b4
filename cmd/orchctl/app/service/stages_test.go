package service_test

import (
	"net/http"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// serveChain serves the project shop, in which web depends on db. Both are rolled out and healthy.
func serveChain(t *testing.T) *clitest.VolumeCluster {
	c := clitest.NewVolumeCluster(t)
	c.Deploy("db", "")
	web := appspec.Spec{Name: "web", Image: "img:1", Project: "shop", Private: true,
		DependsOn: map[string]string{"db": appspec.ConditionStarted}}
	startHealthy(c, "db", 1)
	c.Commit(fsm.PutService{Spec: web.WithDefaults()})
	startHealthy(c, "web", 1)
	c.EndRollouts(fsm.Good, "db", "web")
	return c
}

func startHealthy(c *clitest.VolumeCluster, service string, number int) {
	c.Start(service, number, "n1")
	c.Commit(fsm.SetStatus{Row: c.Row(service, number).Row(), Status: true, Reason: "healthy"})
}

func TestStartDoesNotWatchEachStageInTurn(t *testing.T) {
	c := serveChain(t)
	c.Commit(fsm.StopService{Service: "db", Stopped: true})
	c.Commit(fsm.StopService{Service: "web", Stopped: true})

	var mu sync.Mutex
	var requests []string
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()
		requests = append(requests, path.Base(r.URL.Path))
		return false
	})

	clitest.WantOutput(t, "start -p shop", "service db is running", "service web is running")
	mu.Lock()
	defer mu.Unlock()
	if got := strings.Join(requests, " "); !strings.Contains(got, "start overview start overview overview") {
		t.Errorf("requests = %s, want one look at db, and then one wait for both", got)
	}
}

func TestStartFailsIfAnEarlierStageCrashesMeanwhile(t *testing.T) {
	c := serveChain(t)
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/web/start") {
			c.Commit(fsm.Observe{Node: "n1", Service: "db", Number: 1, Generation: c.Row("db", 1).Generation,
				Phase: fsm.Stopped, Reason: "exit code 3"})
		}
		return false
	})

	clitest.WantRejected(t, "start -p shop --wait 3s", "service db has no container that has stayed healthy",
		"exit code 3")
}

func TestRestartGoesOnOnceTheDependencyServesAgain(t *testing.T) {
	c := serveChain(t)
	var polls atomic.Int32
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		switch r.URL.Path {
		case "/v1/services/db/revisions":
			if polls.Add(1) == 2 {
				startHealthy(c, "db", 2)
			}
		case "/v1/services/web/restart":
			if polls.Load() < 2 {
				t.Error("web was restarted before db had a new healthy container")
			}
		case "/v1/services/web/revisions":
			if clitest.NewestOf(c.FakeLeader, "db").Outcome == fsm.Rolling {
				c.EndRollouts(fsm.Good, "db", "web")
			}
		}
		return false
	})

	out := clitest.MustRun(t, "restart", "-p", "shop", "--wait", "20s")
	for _, name := range []string{"db", "web"} {
		if line := "service " + name + ": the rollout of revision 2 finished"; strings.Count(out, line) != 1 {
			t.Errorf("output = %q, want %q once", out, line)
		}
	}
}

func TestRestartFailsIfAnEarlierStageFailsMeanwhile(t *testing.T) {
	c := serveChain(t)
	started := sync.OnceFunc(func() { startHealthy(c, "db", 2) })
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		switch r.URL.Path {
		case "/v1/services/db/revisions":
			started()
		case "/v1/services/web/restart":
			c.EndRollouts(fsm.Failed, "db")
		}
		return false
	})

	clitest.WantRejected(t, "restart -p shop --wait 20s", "service db: revision 2 failed",
		"requested, and continues in the cluster: web")
}
