package root_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

const threeServices = "name: shop\nservices: {a: {image: 'a:1'}, b: {image: 'b:1'}, c: {image: 'c:1'}}\n"

func serveThreeServices(t *testing.T) *clitest.VolumeCluster {
	c := clitest.NewVolumeCluster(t)
	clitest.WriteTestFile(t, "compose.yaml", threeServices)
	return c
}

func changesService(r *http.Request) bool {
	return r.Method != http.MethodGet && strings.HasPrefix(r.URL.Path, "/v1/services")
}

func respondWithOutage(w http.ResponseWriter, code string) bool {
	w.WriteHeader(http.StatusServiceUnavailable)
	io.WriteString(w, `{"error":{"code":"`+code+`","message":"no leader was found in time, so nothing was changed"}}`)
	return true
}

// commitAndLoseResponse passes a request on to the node, and reports an unknown outcome.
func commitAndLoseResponse(w http.ResponseWriter, r *http.Request) bool {
	clitest.NodeProxy().ServeHTTP(httptest.NewRecorder(), r)
	return respondWithOutage(w, "outcome_unknown")
}

func TestHalfFinishedCommandSaysWhatItHasChanged(t *testing.T) {
	for command, want := range map[string][]string{
		"apply --yes --force --timeout 5s": {"changed: a not changed: b, c repeat the command"},
		"down --yes":                       {"service b: no leader", "not attempted: c", "was requested for: a; repeat"},
		"stop a b c":                       {"service b: no leader", "not attempted: c", "continues in the cluster: a"},
		"start a b c":                      {"service b: no leader", "not attempted: c", "continues in the cluster: a"},
		"restart a b c --wait 1h":          {"service b: no leader", "not attempted: c"},
		"service rm a b c":                 {"service b: no leader", "not attempted: c"},
	} {
		t.Run(command, func(t *testing.T) {
			serveThreeServices(t)
			clitest.MustRun(t, "apply", "--yes")
			if strings.HasPrefix(command, "start") { // otherwise it has nothing to change
				clitest.MustRun(t, "stop", "a", "b", "c")
			}
			var changes atomic.Int32
			clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
				return changesService(r) && changes.Add(1) > 1 && respondWithOutage(w, "no_leader")
			})

			out, err := clitest.Run(t, strings.Fields(command)...)
			clitest.WantError(t, err, want...)
			if err != nil && strings.Contains(out+err.Error(), "nothing was changed") {
				t.Errorf("the command denies its change: %v\n%s", err, out)
			}
		})
	}
}

func TestApplyRidesOutAnElectionAtEachRequest(t *testing.T) {
	for _, code := range []string{"no_leader", "not_ready"} {
		t.Run(code, func(t *testing.T) {
			c := serveThreeServices(t)
			var seen sync.Map
			clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
				_, repeated := seen.LoadOrStore(r.Method+r.URL.Path, true)
				return !repeated && respondWithOutage(w, code)
			})

			clitest.MustRun(t, "apply", "--yes")
			clitest.WantServices(t, c.FakeLeader, "shop/a shop/b shop/c")
		})
	}
}

func TestApplyWithLostResponsesChangesEachServiceOnce(t *testing.T) {
	c := serveThreeServices(t)
	var changes atomic.Int32
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		return changesService(r) && changes.Add(1)%2 == 1 && commitAndLoseResponse(w, r)
	})

	for want := uint64(1); want <= 2; want++ {
		clitest.MustRun(t, "apply", "--yes", "--force")
		for _, name := range []string{"a", "b", "c"} {
			if got := clitest.NewestOf(c.FakeLeader, name).Number; got != want {
				t.Errorf("service %s has revision %d, want %d", name, got, want)
			}
		}
	}
}

func TestDownFailsIfAServiceIsAppliedAgain(t *testing.T) {
	c := serveThreeServices(t)
	clitest.MustRun(t, "apply", "--yes")
	c.Start("b", 1, "n1")

	result := c.RunInBackground("down --yes --wait 1m")
	c.WaitForState(func(v *fsm.State) bool { b, _ := v.Service("b"); return b.Removing })
	b, _ := c.View().Service("b")
	c.Commit(fsm.PutService{Spec: b.Spec})

	_, err := result()
	clitest.WantError(t, err, "another command has applied b again")
}
