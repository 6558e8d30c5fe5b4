package access_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestGrantRefusesAScopeThatItWouldIgnore(t *testing.T) {
	clitest.ServeShop(t)
	clitest.WantRejected(t, "grant ci --role deploy --project=", "project")
	clitest.WantRejected(t, "grant ci --role deploy --project-name staging", "--project staging")
}

func TestUnlistedHostsAreReportedBeforeAScopedUserIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	node, _ := clitest.StartRealNode(t)
	t.Setenv("ORCH_ADDR", node.Socket)
	clitest.MustRun(t, "project", "create", "blog", "--host", "*.blog.test")
	clitest.WriteTestFile(t, "blog.yaml", "name: site\nimage: none\nnodes: {run: never}\nhosts: [a.blog.test, blog.test]\n")
	const command = `orchctl project set blog --host "*.blog.test" --host blog.test` + "\n"
	expect := func(want bool, line string) {
		t.Helper()
		if out := clitest.MustRun(t, strings.Fields(line)...); strings.Contains(out, command) != want || strings.Contains(out, "allow its hosts") != want {
			t.Errorf("%s printed %q, want a warning = %v", line, out, want)
		}
	}
	expect(true, "apply -p blog -f blog.yaml --yes")
	expect(true, "grant ci --role deploy --project blog --line")
	expect(false, "grant bob --role read --project blog --line")
	clitest.MustRun(t, "project", "set", "blog", "--host", "*.blog.test", "--host", "blog.test")
	expect(false, "apply -p blog -f blog.yaml --yes")
	expect(false, "grant ci --role deploy --project blog --line")
}
