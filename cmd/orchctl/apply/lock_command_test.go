package apply_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// onWrite is a stream that calls a function.
type onWrite func(text string)

func (f onWrite) Write(p []byte) (int, error) { f(string(p)); return len(p), nil }

func TestSecondApplyWaitsAndThenReadsTheCluster(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices: {db: {image: 'db:1'}}")
	c.Commit(fsm.LockProject{Project: "shop", ID: "first", By: "alice"})
	clitest.MustRun(t, "apply", "--dry-run")
	clitest.MustRun(t, "apply", "-p", "blog")
	_, err := clitest.Run(t, "apply", "--lock-timeout", "0")
	clitest.WantError(t, err, "nothing was done within --lock-timeout 0s: project shop is locked by an apply of alice since 1970-01-01T00:00:")

	var stdout bytes.Buffer
	err = clitest.Execute(t.Context(), []string{"apply", "-o", "json"}, &stdout, onWrite(func(text string) {
		if strings.HasPrefix(text, "waiting: project shop is locked by an apply of alice") {
			c.Commit(fsm.PutProject{Name: "shop", Isolated: true}, fsm.UnlockProject{Project: "shop", ID: "first"})
		}
	}))
	if _, ok := c.View().Service("shop-db"); err != nil || !ok || !json.Valid(stdout.Bytes()) || len(c.View().ApplyLocks) > 0 {
		t.Errorf("error = %v, locks = %v, stdout = %s; want JSON, no lock, and the name of a project that was isolated meanwhile", err, c.View().ApplyLocks, &stdout)
	}
}

func TestApplyStopsWhenItHasLostItsLock(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	writeInterruptedFile(t)
	addr := filterRequests(t, func(r *http.Request) bool {
		if r.URL.Path == "/v1/services" {
			c.ExpireLocks()
			c.ProposeHere(r.Context(), fsm.LockProject{Project: "shop", ID: "second"})
		}
		return true
	})
	_, err := clitest.Run(t, "apply", "--start-empty", "--addr", addr)
	clitest.WantError(t, err, "has lost its lock of project shop")
	if v := c.View(); len(v.Services) != 1 || !v.Services[0].StartPending || len(v.ApplyLocks) != 1 {
		t.Errorf("services = %+v, locks = %+v; want only the request that was under way, and the second apply's lock", v.Services, v.ApplyLocks)
	}
}

func TestScopedUserLocksOnlyItsProjects(t *testing.T) {
	c, client := clitest.ServeStaging(t)
	c.Commit(fsm.LockProject{Project: "shop", ID: "first"})
	clitest.WantError(t, client.LockProject(t.Context(), "shop", "second", false), "is for project shop")
	clitest.WantError(t, client.LockProject(t.Context(), "unknown", "second", false), "is for project unknown")
	clitest.WantError(t, client.UnlockProject(t.Context(), "shop", "first"), "is for project shop")
	clitest.WantError(t, client.LockProject(t.Context(), "shop/pr-1", "second", false), "is for the previews of project shop")
	for _, name := range []string{"staging", "staging/pr-1"} {
		if err := client.LockProject(t.Context(), name, "second", false); err != nil {
			t.Error(err)
		}
	}
}
