package connection_test

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/root/clitest"
)

const psResponse = `[{"service":"acts","number":3,"node":"n1","addr":"127.0.0.1:8002","port":8002,"status":false,"turn":1,"exact_turn":true,"generation":2,` +
	`"phase":"pending","state":"pending","image":"acts:1","reason":"exit code 1"}]`

func TestLocalNodeIsFoundPastStaleSocket(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("ORCH_ADDR", "")
	if _, err := clitest.Run(t, "ps"); err == nil || !strings.Contains(err.Error(), "make up") {
		t.Errorf("with no node at all: %v", err)
	}
	if err := os.MkdirAll("run/node1", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile("run/node1/orchd.sock", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	clitest.ServeFixedResponses(t, "run/node2/orchd.sock", map[string]string{"/-/healthy": "{}", "/v1/ps": psResponse})
	out, err := clitest.Run(t, "ps", "-o", "wide")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) != 2 || strings.Join(strings.Fields(lines[0]), " ") != "CONTAINER STATE RESTARTS AGE NODE PORT STATUS TURN GENERATION PHASE IMAGE REASON" ||
		strings.Join(strings.Fields(lines[1]), " ") != "acts/3 pending 0 - n1 8002 False 1 2 pending acts:1 exit code 1" {
		t.Errorf("ps printed\n%s", out)
	}
	t.Setenv("ORCH_ADDR", filepath.Join("run", "node2", "orchd.sock"))
	if out, err := clitest.Run(t, "ps", "-o", "json"); err != nil || !strings.Contains(out, `"addr": "127.0.0.1:8002"`) {
		t.Errorf("ps -o json: %v\n%s", err, out)
	}
	if _, err := clitest.Run(t, "scale", "acts", "3"); err == nil || err.Error() != "no leader was found" {
		t.Errorf("error = %v, want the node's message", err)
	}
}

func TestDevClusterIsFoundFromAnyDirectory(t *testing.T) {
	state, err := os.MkdirTemp("", "dev") // socket paths are limited in length
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(state)
	t.Chdir(state)
	t.Setenv("XDG_STATE_HOME", state)
	t.Setenv("ORCH_ADDR", "")
	clitest.ServeFixedResponses(t, filepath.Join(state, "orch-dev/node2/orchd.sock"), map[string]string{"/-/healthy": "{}", "/v1/ps": psResponse})
	if out, err := clitest.Run(t, "ps"); err != nil || !strings.Contains(out, "acts/3") {
		t.Errorf("%v\n%s", err, out)
	}
}

// A slow node is not mistaken for one that is down.
func TestSlowLocalNodeIsSelected(t *testing.T) {
	t.Chdir(t.TempDir())
	path := filepath.Join("run", "node1", "orchd.sock")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if c, found := cli.FindLocalNode(t.Context()); c == nil || !strings.HasSuffix(found, path) {
		t.Errorf("found %q, want %s", found, path)
	}
	l.Close()
	if c, found := cli.FindLocalNode(t.Context()); c != nil {
		t.Errorf("found %s, want no node", found)
	}
}
