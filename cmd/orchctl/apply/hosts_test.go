package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// Hosts appear in a plan that changes them, in the services table once a service has some, and in
// the error for a host that another service owns.
func TestHostsAreShown(t *testing.T) {
	l := clitest.ServeActs(t)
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
	clitest.WriteTestFile(t, "sites.yaml", "name: acts\nimage: acts:1\nhosts: [Bücher.example., '*.bücher.example']\n")
	clitest.WriteTestFile(t, "blog.yaml", "name: blog\nimage: blog:1\n")
	out := clitest.MustRun(t, "apply", "-f", "sites.yaml", "--yes")
	wantShown(out, `hosts: (any host) -> xn--bcher-kva.example, *.xn--bcher-kva.example`, "keeping 1 container")
	clitest.MustRun(t, "apply", "-f", "blog.yaml")
	wantShown(clitest.MustRun(t, "apply", "-f", "sites.yaml"), "service acts: nothing changes (revision 2)")
	wantShown(clitest.MustRun(t, "status"), "acts:1 xn--bcher-kva.example,*.xn--bcher-kva.example ", "blog:1 * ")
	wantShown(clitest.MustRun(t, "events"), "revision 2: acts:1; serves xn--bcher-kva.example, *.xn--bcher-kva.example")

	clitest.WriteTestFile(t, "second.yaml", "name: shop\nimage: shop:1\nhosts: [shop.example, BÜCHER.example]\n")
	if _, err := clitest.Run(t, "apply", "-f", "second.yaml", "--yes"); err == nil || !strings.Contains(err.Error(), "xn--bcher-kva.example/ belongs to service acts; give shop its own routes or hosts") {
		t.Errorf("a second owner: %v", err)
	}
	clitest.WriteTestFile(t, "moved.yaml",
		"name: acts\nimage: acts:1\nhosts: [acts.example]\n---\nname: shop\nimage: shop:1\nhosts: [bücher.example]\n")
	if _, err := clitest.Run(t, "apply", "-f", "moved.yaml", "--yes"); err == nil || !strings.Contains(err.Error(), "apply that service on its own first") {
		t.Errorf("a name that moves within a file: %v", err)
	}
	clitest.WriteTestFile(t, "many.yaml", "name: acts\nimage: acts:1\nhosts: [a.example, b.example, c.example]\n")
	clitest.MustRun(t, "apply", "-f", "many.yaml", "--yes")
	wantShown(clitest.MustRun(t, "status"), "a.example,b.example,+1")
	wantShown(clitest.MustRun(t, "history", "acts", "-o", "json"), `"key": "hosts"`)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "cache.yaml", "name: cache\nimage: cache:1\nprivate: true\n")
	clitest.MustRun(t, "apply", "-f", "cache.yaml")
	wantShown(clitest.MustRun(t, "status"), "cache:1 cache:8000 ")
}
