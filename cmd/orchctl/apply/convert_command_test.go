package apply_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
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

// The secrets of a Compose file stay encrypted, even when restored to another cluster. Notes about
// the file go to stderr, so they do not disturb JSON output.
func TestApplyComposeFileWithSecrets(t *testing.T) {
	old := clitest.ServeFakeLeader(t)
	old.Key = pki.NewSealKey()
	if _, err := old.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "tls.key", "hunter2")
	clitest.WriteTestFile(t, "compose.yaml",
		"services:\n  web:\n    image: nginx\n    ports: ['80:80']\n    cpu_shares: 2\n    volumes: ['./tls.key:/etc/tls.key:ro']\n  db:\n    image: postgres:16\n    environment: {POSTGRES_PASSWORD: hunter2}\n")
	var out, stderr bytes.Buffer
	if err := clitest.Execute(t.Context(), []string{"apply", "-f", "compose.yaml", "-o", "json"}, &out, &stderr); err != nil {
		t.Fatal(err)
	}
	var plans []apply.Result
	if err := json.Unmarshal(out.Bytes(), &plans); err != nil || len(plans) != 2 || !plans[0].Applied {
		t.Errorf("%s: %v", out.String(), err)
	}
	for _, want := range []string{"web: on port 80 of every node", "db: private, reachable by name", "compose.yaml:5: services.web.cpu_shares: ignored"} {
		if !strings.Contains(stderr.String(), want) {
			t.Errorf("no %q in\n%s", want, stderr.String())
		}
	}
	if again := clitest.MustRun(t, "apply", "-f", "compose.yaml"); strings.Count(again, "nothing changes") != 2 {
		t.Errorf("the same file again:\n%s", again)
	}
	clitest.WriteTestFile(t, "back.yaml", clitest.MustRun(t, "get", "web", "db"))
	if again := clitest.MustRun(t, "apply", "-f", "back.yaml"); strings.Count(again, "nothing changes") != 2 {
		t.Errorf("applying the output of 'get' changes the services:\n%s", again)
	}
	clitest.WriteTestFile(t, "tls.key", "hunter3")
	if shown := clitest.MustRun(t, "apply", "-f", "compose.yaml", "--yes") + clitest.MustRun(t, "history", "web", "-o", "json"); !strings.Contains(shown, "files./etc/tls.key") || strings.Contains(shown, "hunter") {
		t.Errorf("the changed file should be listed without its content:\n%s", shown)
	}

	file := t.TempDir() + "/monday.snap"
	clitest.MustRun(t, "snapshot", "save", file)
	clitest.WriteTestFile(t, "old.key", string(pki.EncodeSealKey(old.Key)))
	target := clitest.ServeFakeLeader(t)
	target.Store, target.Key = fsm.NewStore(), pki.NewSealKey()
	if _, err := target.ProposeHere(t.Context(), fsm.InitCluster{ClusterID: "c2", Level: fsm.NewestLevel}); err != nil {
		t.Fatal(err)
	}
	if _, err := clitest.Run(t, "snapshot", "restore", file, "--yes"); err == nil || !strings.Contains(err.Error(), "web files /etc/tls.key") {
		t.Errorf("without the key: %v", err)
	}
	clitest.WriteTestFile(t, "old.key", string(pki.EncodeSealKey(old.Key)))
	clitest.MustRun(t, "snapshot", "restore", file, "--yes", "--cluster-key", "old.key")
	sv, _ := target.View().Service("web")
	if len(sv.Spec.Files) != 1 {
		t.Fatalf("restored spec = %+v, want one file", sv.Spec)
	}
	if text, err := pki.OpenEnv(target.Key, "web", "/etc/tls.key", sv.Spec.Files[0].Content); err != nil || text != "hunter3" {
		t.Errorf("restored file = %q, %v; want hunter3", text, err)
	}
}

func TestUnchangedApplyPrintsOnlyWarnings(t *testing.T) {
	clitest.NewVolumeCluster(t)
	file := "name: shop\nnetworks: {a: {}, b: {}, c: {}, d: {external: true}}\nservices:\n"
	for _, name := range []string{"a", "b", "c", "d"} {
		file += "  " + name + ": {image: app:1, restart: on-failure, networks: [" + name + "]}\n"
	}
	clitest.WriteTestFile(t, "compose.yaml", file)
	clitest.WantOutput(t, "apply", "Compose project shop", "connects the isolated projects")
	if out, want := clitest.MustRun(t, "apply"), "nothing changes in 4 services: a, b, c, d\n"; out != want {
		t.Errorf("second apply = %q, want %q", out, want)
	}
	clitest.WantOutput(t, "apply --dry-run", "Compose project shop", "connects the isolated projects")

	clitest.WriteTestFile(t, "compose.yaml", strings.Replace(file, "{image", "{cpu_shares: 2, image", 1))
	clitest.MustRun(t, "stop", "b")
	clitest.WantOutput(t, "apply", "services.a.cpu_shares: ignored", "note: the service is stopped", "nothing changes in 3 services: a, c, d")

	clitest.WriteTestFile(t, "compose.yaml", strings.Replace(file, "app:1", "app:2", 1))
	clitest.WantOutput(t, "apply --yes", "service a: revision 1 becomes 2", "nothing changes in 2 services: c, d")
}

func TestUnchangedFileNeedsNoConfirmationAfterTheUpgrade(t *testing.T) {
	l := clitest.ServeImageVolumes(t, fsm.ProjectLevel-1)
	const file = `services:
  cache: {image: plain, expose: [80], healthcheck: {test: [CMD, check], retries: 3}}
  web: {image: plain, depends_on: {cache: {condition: service_healthy, required: false}}}
`
	clitest.WriteTestFile(t, "compose.yaml", file)
	clitest.MustRun(t, "apply")
	clitest.SetLevelTo(t, l, fsm.ProjectLevel)
	clitest.WantOutput(t, "apply", "healthy:optional", "service web applied")
	clitest.WriteTestFile(t, "compose.yaml", strings.Replace(file, "service_healthy", "service_started", 1))
	if _, err := clitest.Run(t, "apply"); err == nil {
		t.Error("another condition was applied without confirmation")
	}
}

func TestApplyShowsEachNoteOnce(t *testing.T) {
	clitest.NewVolumeCluster(t)
	const file = `name: shop
services:
  cache: {image: app:1, networks: [a]}
  worker: {image: app:1, networks: [b], cpu_shares: 2}
  web: {image: app:1, environment: {V: VERSION}, volumes: ["media:/media"]}
volumes: {media: {x-orch: {backup: {}}}}
networks: {a: {}, b: {external: true}}
`
	notes := []string{"Compose project shop", "Limits that the file does not set", "cache: private, reachable by name",
		"connects the isolated projects", "volume: media at /media", "backup: media: copied"}
	apply := func(version, command string) string {
		moved := strings.Repeat("\n", len(version)) + file
		clitest.WriteTestFile(t, "compose.yaml", strings.Replace(moved, "VERSION", version, 1))
		return clitest.MustRun(t, strings.Fields(command)...)
	}
	clitest.WantText(t, apply("a", "apply"), notes...)
	out := apply("bb", "apply --yes")
	clitest.WantText(t, out, "cpu_shares: ignored", "env.V:", "service cache: nothing changes")
	for _, note := range notes {
		if strings.Contains(out, note) {
			t.Errorf("the update repeats %q:\n%s", note, out)
		}
	}
	clitest.WantText(t, apply("c", "apply --dry-run"), notes...)
	clitest.WantText(t, apply("c", "apply --yes --verbose"), notes...)

	clitest.WriteTestFile(t, "compose.yaml", strings.Replace(file, "cpu_shares: 2", `ports: ["7000:7000"]`, 1))
	out = clitest.MustRun(t, "apply", "--yes")
	if !strings.Contains(out, "worker: on port") || strings.Contains(out, "cache: private") {
		t.Errorf("want only the note that has changed:\n%s", out)
	}
}
