package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

// On SIGTERM the node transfers leadership, finishes the request in flight, and exits with status
// 0. Its containers keep running.
func TestGracefulShutdownOnSIGTERM(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, actsSpec(3, 10))
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 3); err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
	leader, err := c.Leader(stepContext(t, ctx, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	rows, err := leader.PS(ctx)
	if err != nil {
		t.Fatal(err)
	}
	ids := containerIDs(t, ctx, rowsOn(rows, leader.ID))
	finishRequest := startSlowRequest(t, leader)
	began := time.Now()
	stopped := make(chan error, 1)
	go func() { stopped <- leader.Stop(10 * time.Second) }()
	// The request is finished only afterwards, so its success shows that the old leader was still running.
	if err := testcluster.Poll(stepContext(t, ctx, 10*time.Second), 20*time.Millisecond, func() error {
		next, err := c.Leader(ctx)
		if err == nil && next == leader {
			err = fmt.Errorf("%s is still the leader", leader.ID)
		}
		return err
	}); err != nil {
		t.Fatalf("leadership was not transferred: %v", err)
	}
	if err := finishRequest(); err != nil {
		t.Errorf("the request in flight failed: %v", err)
	}
	if err := <-stopped; err != nil {
		t.Errorf("exit: %v", err)
	}
	t.Logf("stopped after %s", time.Since(began).Round(time.Millisecond))
	if got := containerIDs(t, ctx, rowsOn(rows, leader.ID)); strings.Join(got, " ") != strings.Join(ids, " ") {
		t.Errorf("containers = %v, want %v as before", got, ids)
	}
}

// startSlowRequest sends part of a POST body. The returned function sends the rest and checks the
// response.
func startSlowRequest(t *testing.T, n *testcluster.Node) func() error {
	t.Helper()
	conn, err := net.Dial("tcp", net.JoinHostPort(n.IP, testcluster.ProxyPort()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	body := `["slow"]`
	fmt.Fprintf(conn, "POST /api/v1/categories HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\n"+
		"Expect: 100-continue\r\nContent-Length: %d\r\n\r\n%s", n.IP, len(body), body[:4])

	// A connection that the node has not accepted yet would be dropped when the listener closes.
	conn.SetDeadline(time.Now().Add(20 * time.Second))
	interim := make([]byte, len("HTTP/1.1 100 Continue\r\n\r\n"))
	if _, err := io.ReadFull(conn, interim); err != nil || !strings.HasPrefix(string(interim), "HTTP/1.1 100 ") {
		t.Fatalf("response = %q, %v, want 100 Continue", interim, err)
	}
	return func() error {
		conn.SetDeadline(time.Now().Add(10 * time.Second))
		if _, err := conn.Write([]byte(body[4:])); err != nil {
			return err
		}
		header := make([]byte, 12)
		if _, err := conn.Read(header); err != nil {
			return err
		}
		if !strings.HasPrefix(string(header), "HTTP/1.1 201") {
			return fmt.Errorf("response = %q, want 201", header)
		}
		return nil
	}
}

// checkLocalRestart kills a container on a node that has no leader and waits until the node
// restarts it.
func checkLocalRestart(t *testing.T, ctx context.Context, n *testcluster.Node) {
	t.Helper()
	rows, err := n.PS(ctx)
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(rows, func(r testcluster.Row) bool { return r.Node == n.ID })
	if i < 0 {
		t.Fatalf("no container on %s: %+v", n.ID, rows)
	}
	id, err := testcluster.ContainerID(ctx, rows[i])
	if err != nil {
		t.Fatal(err)
	}
	if _, err := testcluster.Docker(ctx, "kill", id); err != nil {
		t.Fatal(err)
	}
	err = testcluster.Poll(stepContext(t, ctx, 30*time.Second), 50*time.Millisecond, func() error {
		now, err := testcluster.ContainerID(ctx, rows[i])
		if err == nil && now == id {
			err = errors.New("the killed container has not been replaced")
		}
		return err
	})
	if err != nil {
		t.Fatalf("%s: %v", n.ID, err)
	}
}

// With two of three nodes lost, the third keeps serving with local turns and reports that. Commands
// that need a leader fail with an error that says so.
func TestServesWithoutQuorum(t *testing.T) {
	runParallel(t)
	useRaceDetector(t)
	c, ctx := startCluster(t, 3, actsSpec(3, 3))
	rows, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 3)
	if err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
	// A node that got the image late may have no container yet.
	var last *testcluster.Node
	for _, n := range c.Nodes {
		if len(rowsOn(rows, n.ID)) > 0 {
			last = n
		}
	}
	if _, err := last.WaitHealthy(stepContext(t, ctx, 60*time.Second), 3); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		if n != last {
			n.Kill()
		}
	}
	err = testcluster.Poll(stepContext(t, ctx, 15*time.Second), 50*time.Millisecond, func() error {
		s, err := last.Status(ctx)
		if err != nil {
			return err
		}
		if s.Quorum || s.Leader != "" {
			return fmt.Errorf("leader = %q, quorum = %v; want neither", s.Leader, s.Quorum)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	mode := ""
	for range 600 {
		resp, err := c.HTTP.Get(last.URL("/api/v1/categories"))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode >= 300 {
			t.Fatalf("status without a quorum = %s, want success", resp.Status)
		}
		mode = resp.Header.Get("X-Orch-Turn")
	}
	if !strings.HasSuffix(mode, "local") {
		t.Errorf("X-Orch-Turn %q, want a local turn", mode)
	}
	checkLocalRestart(t, ctx, last)
	if out, err := last.Ctl(stepContext(t, ctx, 20*time.Second), "scale", "acts", "3"); err == nil || !strings.Contains(strings.ToLower(out), "leader") {
		t.Errorf("scale = %v, want an error about the missing leader: %s", err, out)
	}
	// After a restart without a quorum it serves from its last view.
	last.Kill()
	if err := last.Start(ctx); err != nil {
		t.Fatal(err)
	}
	err = testcluster.Poll(stepContext(t, ctx, 20*time.Second), 50*time.Millisecond, func() error {
		resp, err := c.HTTP.Get(last.URL("/api/v1/categories"))
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode >= 300 {
			return fmt.Errorf("status %s", resp.Status)
		}
		return nil
	})
	if err != nil {
		t.Errorf("restarted without a quorum: %v", err)
	}
}

func TestDuplicateNodeIDOrAddressIsRejected(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 2, "")
	outsider := testcluster.New(binariesFor(t), filepath.Join(c.Dir, "x"), 1).Nodes[0]
	t.Cleanup(outsider.Kill)
	outsider.ID = c.Nodes[1].ID
	if err := outsider.Start(ctx); err != nil {
		t.Fatal(err)
	}
	out, err := outsider.Join(ctx, c.Nodes[0])
	if err == nil || !strings.Contains(out, c.Nodes[1].ID) {
		t.Errorf("a second %s joined: %v, %s", outsider.ID, err, out)
	}
	t.Logf("duplicate ID: %s", strings.TrimSpace(out))
	if err := outsider.Stop(10 * time.Second); err != nil {
		t.Error(err)
	}
	n := c.Nodes[1]
	twin := testcluster.New(binariesFor(t), filepath.Join(c.Dir, "y"), 1).Nodes[0]
	twin.ID, twin.IP = "n9", n.IP
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err = twin.Start(ctx)
	twin.Kill()
	if err == nil || !strings.Contains(err.Error(), "address already in use") {
		t.Errorf("a second node on %s started: %v", n.IP, err)
	}
}

// With a corrupt or foreign data directory, orchd exits with an error that names the file, and
// changes nothing.
func TestForeignOrCorruptDataDirIsRejected(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 1, "")
	n := c.Nodes[0]
	if err := n.Stop(10 * time.Second); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{"raft.db": "not a database, but long enough to be read as a header", "node.json": "{"} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(n.Dir, "data", name)
			was, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			err = n.Start(ctx)
			n.Kill()
			if err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("started, or did not name %s: %v", name, err)
			}
			if now, _ := os.ReadFile(path); string(now) != content {
				t.Errorf("%s was changed", name)
			}
			if err := os.WriteFile(path, was, 0o600); err != nil {
				t.Fatal(err)
			}
		})
	}
	id := n.ID
	n.ID = "other"
	err := n.Start(ctx)
	n.Kill()
	n.ID = id
	if err == nil || !strings.Contains(err.Error(), "node.json") {
		t.Errorf("started in the data directory of %s: %v", id, err)
	}
	if err := n.Start(ctx); err != nil {
		t.Errorf("start with the files restored: %v", err)
	}
}

// Internal routes are reachable only if the spec sets expose_internal.
func TestInternalRoutesAreBlockedByDefault(t *testing.T) {
	runParallel(t)
	c, ctx := startCluster(t, 1, strings.Replace(actsSpec(1, 1), "expose_internal: true\n", "", 1))
	if _, err := c.Nodes[0].WaitHealthy(stepContext(t, ctx, 60*time.Second), 1); err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
	for _, path := range []string{"/api/v1/_crash", "/api/v1/%5Fcrash", "//api/v1/_crash", "/api/x/../v1/_crash"} {
		resp, err := c.HTTP.Post(c.Nodes[0].URL(path), "application/json", http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode < 400 {
			t.Errorf("POST %s: %s", path, resp.Status)
		}
	}
	if rows, err := c.Nodes[0].PS(ctx); err != nil || len(rows) != 1 || rows[0].Generation != 1 || !rows[0].Status {
		t.Errorf("rows %+v, %v", rows, err)
	}
}
