package main

import (
	"strings"
	"testing"

	"orch/fsm"
)

func TestUnchangedApplyPrintsOnlyWarnings(t *testing.T) {
	newVolumeCluster(t)
	file := "name: shop\nnetworks: {a: {}, b: {}, c: {}, d: {}}\nservices:\n"
	for _, name := range []string{"a", "b", "c", "d"} {
		file += "  " + name + ": {image: app:1, restart: on-failure, networks: [" + name + "]}\n"
	}
	writeTestFile(t, "compose.yaml", file)
	wantOutput(t, "apply", "Compose project shop", "networks do not isolate")
	if out, want := mustRun(t, "apply"), "nothing changes in 4 services: a, b, c, d\n"; out != want {
		t.Errorf("second apply = %q, want %q", out, want)
	}
	wantOutput(t, "apply --dry-run", "Compose project shop", "networks do not isolate")

	writeTestFile(t, "compose.yaml", strings.Replace(file, "{image", "{cpu_shares: 2, image", 1))
	mustRun(t, "stop", "b")
	wantOutput(t, "apply", "services.a.cpu_shares: ignored", "note: the service is stopped", "nothing changes in 3 services: a, c, d")

	writeTestFile(t, "compose.yaml", strings.Replace(file, "app:1", "app:2", 1))
	wantOutput(t, "apply --yes", "service a: revision 1 becomes 2", "nothing changes in 2 services: c, d")
}

func TestUnchangedFileNeedsNoConfirmationAfterTheUpgrade(t *testing.T) {
	l := serveImageVolumes(t, fsm.ProjectLevel-1)
	const file = `services:
  cache: {image: plain, expose: [80], healthcheck: {test: [CMD, check], retries: 3}}
  web: {image: plain, depends_on: {cache: {condition: service_healthy, required: false}}}
`
	writeTestFile(t, "compose.yaml", file)
	mustRun(t, "apply")
	setLevelTo(t, l, fsm.ProjectLevel)
	wantOutput(t, "apply", "healthy:optional", "service web applied")
	writeTestFile(t, "compose.yaml", strings.Replace(file, "service_healthy", "service_started", 1))
	if _, err := runCLI(t, "apply"); err == nil {
		t.Error("another condition was applied without confirmation")
	}
}

func TestApplyShowsEachNoteOnce(t *testing.T) {
	newVolumeCluster(t)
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
		writeTestFile(t, "compose.yaml", strings.Replace(moved, "VERSION", version, 1))
		return mustRun(t, strings.Fields(command)...)
	}
	wantText(t, apply("a", "apply"), notes...)
	out := apply("bb", "apply --yes")
	wantText(t, out, "cpu_shares: ignored", "env.V:", "service cache: nothing changes")
	for _, note := range notes {
		if strings.Contains(out, note) {
			t.Errorf("the update repeats %q:\n%s", note, out)
		}
	}
	wantText(t, apply("c", "apply --dry-run"), notes...)
	wantText(t, apply("c", "apply --yes --verbose"), notes...)

	writeTestFile(t, "compose.yaml", strings.Replace(file, "cpu_shares: 2", `ports: ["7000:7000"]`, 1))
	out = mustRun(t, "apply", "--yes")
	if !strings.Contains(out, "worker: on port") || strings.Contains(out, "cache: private") {
		t.Errorf("want only the note that has changed:\n%s", out)
	}
}
