package apply_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// writeChain writes a Compose file in which each of ten services depends on the one before, and s0 has a variable.
func writeChain(t *testing.T, variable string) {
	text := "name: shop\nservices:\n  s0: {image: app, environment: {A: " + variable + "}}\n"
	for i := 1; i < 10; i++ {
		text += fmt.Sprintf("  s%d: {image: app, depends_on: [s%d]}\n", i, i-1)
	}
	clitest.WriteTestFile(t, "compose.yaml", text)
}

func TestOnlyChangedServicesAreCheckedTogether(t *testing.T) {
	clitest.NewVolumeCluster(t)
	writeChain(t, "one")
	clitest.MustRun(t, "apply", "--yes", "--wait", "0")

	var mu sync.Mutex
	var checked []string
	lookups := map[string]int{}
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()

		if r.URL.Path == "/v1/plan" {
			lookups[r.URL.Query().Get("lookup_id")]++
		}
		if r.URL.Path == "/v1/check" {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			var list []api.CheckedSpec
			if err := json.Unmarshal(body, &list); err != nil {
				t.Error(err)
			}
			for _, item := range list {
				checked = append(checked, item.Spec.Name)
			}
		}
		return false
	})

	clitest.MustRun(t, "apply", "--yes", "--wait", "0")
	writeChain(t, "two")
	clitest.MustRun(t, "apply", "--yes", "--wait", "0")

	mu.Lock()
	defer mu.Unlock()
	if !slices.Equal(checked, []string{"s0"}) {
		t.Errorf("an unchanged apply and one that changes s0 checked %v, want only s0", checked)
	}
	if len(lookups) != 2 || lookups[""] != 0 {
		t.Errorf("plans by lookup ID = %v, want one ID for each apply", lookups)
	}
}

func TestUnchangedServiceIsCheckedForItsDependencies(t *testing.T) {
	clitest.SetLevelTo(t, clitest.ServeFakeLeader(t), fsm.NewestLevel)
	const web = "name: web\nimage: app\ndepends_on: {setup: completed}\n---\nname: setup\nimage: app\nprivate: true\n"
	clitest.WriteTestFile(t, "app.yaml", web+"run_once: true\n")
	clitest.MustRun(t, "apply", "-f", "app.yaml", "--yes", "--wait", "0")

	clitest.WriteTestFile(t, "app.yaml", web)
	clitest.WantRejected(t, "apply -f app.yaml --yes --wait 0", "setup never completes")
}
