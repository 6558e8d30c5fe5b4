package e2e

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// While its PostgreSQL accepts no writes, acts is not ready: visitors get the waiting page, and no
// container is replaced. The rollout check is on an undeclared port, also on the other node.
func TestActsWaitsForItsDatabase(t *testing.T) {
	runParallel(t)
	if binaries.Engine != "docker" {
		testutil.Missing(t, "undeclared ports need a Docker Engine")
	}
	db := testutil.NewPostgres(t)
	c, ctx := startClusterWith(t, 2, "", func(n *testcluster.Node) { n.ExtraArgs = []string{"--volume-dir=" + filepath.Join(db.Dir, "volumes")} })
	socket := filepath.Join(db.Dir, "volumes", "database") // containers cannot reach loopback addresses
	if err := errors.Join(os.Chmod(db.Dir, 0o711), os.MkdirAll(socket, 0o755)); err != nil {
		t.Fatal(err)
	}
	c.waitTime = time.Minute
	expectOutput := func(command, want string, count int) {
		t.Helper()
		c.await(command, func() error {
			out, err := c.Nodes[0].Ctl(ctx, command)
			if strings.Count(out, want) != count {
				return fmt.Errorf("got %s (%v), want %q %d times", out, err, want, count)
			}
			return nil
		})
	}
	setReadOnly := func(value string) {
		t.Helper()
		out, err := exec.Command("psql", "-h", db.Dir, "-U", "acts", "postgres",
			"-c", "ALTER SYSTEM SET default_transaction_read_only = "+value, "-c", "SELECT pg_reload_conf()").CombinedOutput()
		if err != nil {
			t.Fatalf("psql: %v\n%s", err, out)
		}
	}
	c.applyFile("acts", `name: acts
image: IMAGE
user: "10001:10001"
container_port: 8000
routes: ["/"]
env: {ACTS_DATA: /tmp, ACTS_PHOTOS: database, ACTS_METRICS: ":9090"}
secret_env: {ACTS_DATABASE: '`+db.DSN("/database")+`'}
volumes: [{name: database, target: /database, if_lost: begin}]
scale: {min: 2, max: 2}
health: {path: /api/v1/_live, timeout: 5s, start_timeout: 1m}
ready: {path: /api/v1/_ready}
rollout: {steady: 1ms, healthy_within: 5m, check: {port: 9090, path: /metrics}}
`)
	const unready = "not ready: GET /api/v1/_ready returned 503"
	expectOutput("ps", unready, 2)
	const name = ".s.PGSQL.5432"
	c.await("link the socket", func() error { return os.Link(filepath.Join(db.Dir, name), filepath.Join(socket, name)) })
	waitUntilServing(t, c)
	waitForActsRevision(t, stepContext(t, ctx, time.Minute), c.Nodes[0], 1, "good")

	setReadOnly("on")
	expectOutput("ps", unready, 2)
	expectOutput("status", "no container of acts is ready", 1)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Nodes[0].URL("/"), nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", "text/html")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if page, _ := io.ReadAll(resp.Body); resp.StatusCode != 503 || resp.Header.Get("Retry-After") == "" || !strings.Contains(string(page), "One moment") {
		t.Errorf("response = %d %v, want the waiting page", resp.StatusCode, resp.Header)
	}

	setReadOnly("off")
	expectOutput("ps", "not ready", 0)
	mustPost(t, ctx, c, "/api/v1/categories", `["green"]`)
	rows, err := c.Nodes[0].PS(ctx)
	if err != nil || len(rows) != 2 || rows[0].Generation != 1 || rows[1].Generation != 1 {
		t.Errorf("containers = %+v, %v, want the first two", rows, err)
	}
}
