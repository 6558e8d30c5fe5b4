package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestUnchangedApplyPrintsOnlyWarnings(t *testing.T) {
	clitest.NewVolumeCluster(t)
	file := "name: shop\nnetworks: {a: {}, b: {}, c: {}, d: {}}\nservices:\n"
	for _, name := range []string{"a", "b", "c", "d"} {
		file += "  " + name + ": {image: app:1, restart: on-failure, networks: [" + name + "]}\n"
	}
	clitest.WriteTestFile(t, "compose.yaml", file)
	clitest.WantOutput(t, "apply", "Compose project shop", "networks do not isolate")
	if out, want := clitest.MustRun(t, "apply"), "nothing changes in 4 services: a, b, c, d\n"; out != want {
		t.Errorf("second apply = %q, want %q", out, want)
	}
	clitest.WantOutput(t, "apply --dry-run", "Compose project shop", "networks do not isolate")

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
networks: {a: {}, b: {}}
`
	notes := []string{"Compose project shop", "Limits that the file does not set", "cache: private, reachable by name",
		"networks do not isolate", "volume: media at /media", "backup: media: copied"}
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
