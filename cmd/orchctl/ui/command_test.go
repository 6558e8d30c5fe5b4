package ui_test

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/connection"
	"orch/cmd/orchctl/root/clitest"
	"orch/cmd/orchctl/ui"
)

func TestUIPrintsNewLinkOnEnter(t *testing.T) {
	clitest.ServeFakeLeader(t)
	r, w := io.Pipe()
	root := clitest.Tree(w, io.Discard)
	root.SetArgs([]string{"ui", "--no-open", "-o", "json"})
	root.SetIn(strings.NewReader("\n"))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	go func() { w.CloseWithError(root.ExecuteContext(ctx)) }()
	var links [2]struct{ URL string }
	output := json.NewDecoder(r)
	for i := range links {
		if err := output.Decode(&links[i]); err != nil || !strings.HasPrefix(links[i].URL, "http://127.0.0.1:") || links[0] == links[1] {
			t.Fatalf("links = %v, %v, want different ones on loopback", links, err)
		}
	}
	interrupt()
	if _, err := io.ReadAll(r); err != nil {
		t.Errorf("after Ctrl-C: %v", err)
	}
}

func TestUIKnowsAllNodesOfDevCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("run/node2", 0o700); err != nil {
		t.Fatal(err)
	}
	for socket, want := range map[string]bool{"run/node1/orchd.sock": true, "run/orchd/orchd.sock": false} {
		connector := &connection.Connector{Addr: socket}
		session := &cli.Session{Connect: connector.Connect}
		cfg, err := ui.Commands{Session: session, Connector: connector}.Config(t.Context())
		if err != nil || cfg.Addrs[0] != socket || slices.Contains(cfg.Addrs, "run/node2/orchd.sock") != want {
			t.Errorf("%s: addresses = %v, %v; want node2: %t", socket, cfg.Addrs, err, want)
		}
	}
}
