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
	wantOutput(t, "apply --yes", "Compose project shop", "service a: revision 1 becomes 2", "service c: nothing changes")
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
