package apply_test

import (
	"bytes"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

// The test has no Docker, so the last plan before the build shows which name would be pushed.
func TestRunBuildsUnderANameThatNoApplyUses(t *testing.T) {
	clitest.NewVolumeCluster(t)
	t.Setenv("PATH", t.TempDir())
	t.Setenv("DOCKER_HOST", "unix://"+filepath.Join(t.TempDir(), "none.sock"))
	clitest.WriteTestFile(t, "Dockerfile", "FROM scratch\n")
	writeServices(t, "web: {image: shop, build: .}", "tools: {image: shop, build: ., profiles: [tools]}")
	clitest.MustRun(t, "apply", "--no-build")

	var planned atomic.Value
	clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if bytes.Contains(body, []byte(`"image"`)) {
			planned.Store(string(body))
		}
		return false
	})

	_, err := clitest.Run(t, "run", "tools", "ls")
	if spec, _ := planned.Load().(string); !strings.Contains(spec, "orch-build/shop-run-shop-") {
		t.Errorf("run planned %s, and ended with %v; want an image name of its own", spec, err)
	}
}
