package apply_test

import (
	"fmt"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestApplyFindsComposeFileAndOverride(t *testing.T) {
	l := serveActsAtNewestLevel(t)
	clitest.WriteTestFile(t, "compose.yaml", "services: {web: {image: 'web:1'}}\n")
	clitest.WriteTestFile(t, "compose.override.yaml", "services: {web: {image: 'web:2'}}\n")
	for _, c := range []struct{ flags, image, want string }{
		{"", "web:2", "Compose project shop, read from compose.yaml and compose.override.yaml"},
		{"-f compose.yaml", "web:1", "compose.override.yaml was not read"},
		{"-f compose.yaml -f compose.override.yaml --verbose", "web:2",
			"read from compose.yaml and compose.override.yaml"},
	} {
		out := clitest.MustRun(t, strings.Fields("apply --yes -p shop "+c.flags)...)
		if sv, _ := l.View().Service("web"); sv.Spec.Image != c.image || !strings.Contains(out, c.want) {
			t.Errorf("apply %s: image = %s, want %s and %q in\n%s", c.flags, sv.Spec.Image, c.image, c.want, out)
		}
	}
}

func TestApplySeveralSpecFiles(t *testing.T) {
	l := serveActsAtNewestLevel(t)
	clitest.WriteTestFile(t, "a.yaml", "name: a\nimage: x\nprivate: true\n")
	clitest.WriteTestFile(t, "b.yaml", "name: b\nimage: x\nprivate: true\n")
	clitest.WriteTestFile(t, "compose.yaml", "services: {web: {image: x}}\n")
	for flags, want := range map[string]string{
		"-f a.yaml -f compose.yaml": "compose.yaml is a Compose file and a.yaml is an orch spec file",
		"-f a.yaml -f a.yaml":       "service a is also defined in a.yaml",
		"-f a.yaml --profile x":     "--profile only applies to Compose files",
	} {
		if _, err := clitest.Run(t, strings.Fields("apply "+flags)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("apply %s: error = %v, want %q", flags, err, want)
		}
	}
	clitest.MustRun(t, "apply", "-f", "a.yaml", "-f", "b.yaml")
	if n := len(l.View().Services); n != 3 {
		t.Errorf("%d services, want acts, a and b", n)
	}
}

func TestComposeFaultsNeedNoCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	for content, want := range map[string]string{
		"services: {web: {image: x, privileged: true}}": "compose.yaml:1: services.web.privileged",
		"services: {web: {image: x}}":                   "is orchd running there?",
	} {
		clitest.WriteTestFile(t, "compose.yaml", content)
		if _, err := clitest.Run(t, "--addr", "./none.sock", "apply"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want %q", content, err, want)
		}
	}
}

func TestDryRunOfNewServicesIsShortAndBuildsNothing(t *testing.T) {
	serveActsAtNewestLevel(t)
	t.Setenv("PATH", t.TempDir()) // a build would fail
	file := "name: shop\nservices:\n  web: {build: .}\n"
	for i := range 9 {
		file += fmt.Sprintf("  worker%d: {image: x}\n", i)
	}
	clitest.WriteTestFile(t, "compose.yaml", file)
	clitest.WriteTestFile(t, "Dockerfile", "FROM scratch\n")
	out := clitest.MustRun(t, "apply", "--dry-run")
	if strings.Count(out, "is new: 1 container\n") != 10 || strings.Contains(out, "CONTAINER") || !strings.Contains(out, "shop-web would be built") {
		t.Errorf("want one line for each service, no table, and the build:\n%s", out)
	}
}
