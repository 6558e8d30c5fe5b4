package main

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// Hosts appear in a plan that changes them, in the services table once a service has some, and in
// the error for a host that another service owns.
func TestHostsAreShown(t *testing.T) {
	l := serveActs(t)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: 6, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	wantShown := func(out string, texts ...string) {
		t.Helper()
		for _, w := range texts {
			if !strings.Contains(strings.Join(strings.Fields(out), " "), w) {
				t.Errorf("no %q in\n%s", w, out)
			}
		}
	}
	writeTestFile(t, "sites.yaml", "name: acts\nimage: acts:1\nhosts: [Bücher.example., '*.bücher.example']\n")
	writeTestFile(t, "blog.yaml", "name: blog\nimage: blog:1\n")
	out := mustRun(t, "apply", "-f", "sites.yaml", "--yes")
	wantShown(out, `hosts: (any host) -> xn--bcher-kva.example, *.xn--bcher-kva.example`, "keeping 1 container")
	mustRun(t, "apply", "-f", "blog.yaml")
	wantShown(mustRun(t, "apply", "-f", "sites.yaml"), "service acts: nothing changes (revision 2)")
	wantShown(mustRun(t, "status"), "acts:1 xn--bcher-kva.example,*.xn--bcher-kva.example ", "blog:1 * ")
	wantShown(mustRun(t, "events"), "revision 2: acts:1; serves xn--bcher-kva.example, *.xn--bcher-kva.example")

	writeTestFile(t, "second.yaml", "name: shop\nimage: shop:1\nhosts: [shop.example, BÜCHER.example]\n")
	if _, err := runCLI(t, "apply", "-f", "second.yaml", "--yes"); err == nil || !strings.Contains(err.Error(), "xn--bcher-kva.example/ belongs to service acts; give shop its own routes or hosts") {
		t.Errorf("a second owner: %v", err)
	}
	writeTestFile(t, "moved.yaml",
		"name: acts\nimage: acts:1\nhosts: [acts.example]\n---\nname: shop\nimage: shop:1\nhosts: [bücher.example]\n")
	if _, err := runCLI(t, "apply", "-f", "moved.yaml", "--yes"); err == nil || !strings.Contains(err.Error(), "apply that service on its own first") {
		t.Errorf("a name that moves within a file: %v", err)
	}
	writeTestFile(t, "many.yaml", "name: acts\nimage: acts:1\nhosts: [a.example, b.example, c.example]\n")
	mustRun(t, "apply", "-f", "many.yaml", "--yes")
	wantShown(mustRun(t, "status"), "a.example,b.example,+1")
	wantShown(mustRun(t, "history", "acts", "-o", "json"), `"key": "hosts"`)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	writeTestFile(t, "cache.yaml", "name: cache\nimage: cache:1\nprivate: true\n")
	mustRun(t, "apply", "-f", "cache.yaml")
	wantShown(mustRun(t, "status"), "cache:1 cache:8000 ")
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
