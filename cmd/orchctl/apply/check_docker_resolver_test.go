package apply_test

import (
	"os"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func writeResolverProject(t *testing.T, keys string) {
	t.Helper()
	if err := os.MkdirAll("conf/sites", 0o700); err != nil {
		t.Fatal(err)
	}

	const conf = "# resolver 127.0.0.11;\nresolver 127.0.0.11 valid=5s; # Docker\n"
	clitest.WriteTestFile(t, "nginx.conf", conf)
	clitest.WriteTestFile(t, "conf/sites/default.conf.template", conf)
	clitest.WriteTestFile(t, "large.conf", strings.Repeat("# a comment\n", 10_000)+conf)
	clitest.WriteTestFile(t, "other.conf", "# resolver 127.0.0.11;\nresolver 127.0.0.110 127.0.0.1;\n"+
		"resolver 10.0.0.2; # was 127.0.0.11\nresolver 10.0.0.3;# was 127.0.0.11\n")
	clitest.WriteTestFile(t, "web.env", "DNS_TOKEN=hunter2@127.0.0.11:53\n")
	clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices:\n  web: {image: app:1, "+keys+"}\n"+
		"configs: {inline: {content: 'nameserver dns 127.0.0.11:53'}}\nsecrets: {dns: {file: web.env}}\n")
}

func TestPlanNamesWhereDockersResolverIsUsed(t *testing.T) {
	serveOpenShop(t)
	for keys, place := range map[string]string{
		`volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]`:                      "/etc/nginx/nginx.conf:2",
		`volumes: ["./large.conf:/etc/large.conf:ro"]`:                            "/etc/large.conf:10002",
		`volumes: ["./conf:/templates:ro"]`:                                       "/templates/sites/default.conf.template:2",
		`volumes: [{type: bind, source: conf, target: /c, x-orch: {as: volume}}]`: "/c/sites/default.conf.template:2",
		`configs: [{source: inline, target: /haproxy.cfg}]`:                       "/haproxy.cfg:1",
		`secrets: [dns]`:                        "/run/secrets/dns:1",
		`env_file: web.env`:                     "the variable DNS_TOKEN",
		`environment: {R: 127.0.0.11}`:          "the variable R",
		`command: serve --resolver=127.0.0.11`:  "its command",
		`entrypoint: [dig, "@127.0.0.11", api]`: "its entrypoint",
	} {
		writeResolverProject(t, keys)
		out := clitest.MustRun(t, "apply", "--dry-run", "--start-empty")
		clitest.WantText(t, out, "warning: service web has 127.0.0.11 in "+place+".", "'orchctl project isolate shop'")
		if strings.Contains(out, "hunter2") {
			t.Errorf("%s: the plan shows a secret:\n%s", keys, out)
		}
	}
}

func serveOpenShop(t *testing.T) {
	clitest.OpenProjects(t, clitest.NewVolumeCluster(t).FakeLeader, "shop")
}

func wantNoResolverWarning(t *testing.T) {
	t.Helper()
	if out := clitest.MustRun(t, "apply", "--dry-run"); strings.Contains(out, "Docker's resolver") {
		t.Errorf("the plan warns of the resolver:\n%s", out)
	}
}

func TestSimilarAddressesAndCommentsAreNotDockersResolver(t *testing.T) {
	serveOpenShop(t)
	writeResolverProject(t, `volumes: ["./other.conf:/etc/a.conf:ro"], command: [127.0.0.111, 127.0.0.11.example]`)
	wantNoResolverWarning(t)
}

func TestNewProjectHasDockersResolver(t *testing.T) {
	clitest.NewVolumeCluster(t)
	writeResolverProject(t, `environment: {R: 127.0.0.11}`)
	wantNoResolverWarning(t)
}

func TestAdviceOnDockersResolverAfterTheFirstApply(t *testing.T) {
	serveOpenShop(t)
	writeResolverProject(t, `environment: {R: 127.0.0.11}`)
	clitest.MustRun(t, "apply")
	clitest.WantOutput(t, "apply", "nothing changes", "To get it, run 'orchctl project isolate shop'")

	clitest.MustRun(t, "project", "isolate", "shop", "--yes", "--wait", "0")
	wantNoResolverWarning(t)
}

func TestAdviceOnDockersResolverKeepsARunningService(t *testing.T) {
	clitest.NewVolumeCluster(t)
	const spec = "name: web\nimage: app:1\nenv: {R: 127.0.0.11}\n"
	clitest.WriteTestFile(t, "web.yaml", spec)
	clitest.WantOutput(t, "apply -f web.yaml", "add 'project: NAME' to the spec")

	clitest.WriteTestFile(t, "web.yaml", spec+"project: shop\n")
	clitest.WantOutput(t, "apply -f web.yaml --yes", "To get it, run 'orchctl project isolate shop' after this apply")
	clitest.MustRun(t, "project", "isolate", "shop", "--yes", "--wait", "0")
}
