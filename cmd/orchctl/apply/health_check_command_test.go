package apply_test

import (
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestHealthPathThatWouldNotBeCheckedIsRefused(t *testing.T) {
	const apply = "apply -f web.yaml --dry-run"
	write := func(keys string) { clitest.WriteTestFile(t, "web.yaml", "{name: web, image: web, "+keys+"}") }

	clitest.SetLevelTo(t, clitest.ServeFakeLeader(t), fsm.SafeDefaultsLevel)
	for _, keys := range []string{
		"health: {path: /up}", "protocol: http2", "protocol: http2, health: {type: http, path: /up}",
		"protocol: tcp, health: {type: tcp, path: /up}", "protocol: tcp, health: {port: 9000, path: /up}",
	} {
		write(keys)
		clitest.WantOutput(t, apply, "web")
	}

	for _, protocol := range []string{"http2", "tcp"} {
		write("protocol: " + protocol + ", health: {path: /up}")
		clitest.WantRejected(t, apply, "health.path would not be checked", "add 'type: http'")
	}
}

func TestUncheckedHealthPathAppliesUntilTheUpgradeIsFinished(t *testing.T) {
	clitest.SetLevelTo(t, clitest.ServeFakeLeader(t), fsm.ExplicitSettingsLevel)
	clitest.WriteTestFile(t, "web.yaml", "{name: web, image: web, protocol: http2, health: {path: /up}}")
	clitest.WantOutput(t, "apply -f web.yaml --dry-run", "web")
}
