package firewall

import (
	"context"
	"fmt"
	"os/exec"
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestMissingDockerRulesAreReported(t *testing.T) {
	const (
		nat    = "echo '*nat\n-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER\nCOMMIT'\n"
		filter = "echo '*filter\n-A FORWARD -o docker0 -j DOCKER\nCOMMIT'\n"
	)
	for name, c := range map[string]struct {
		save, legacySave string
		notNeeded, want  bool
	}{
		"in place":       {save: nat + filter},
		"all gone":       {want: true},
		"nat emptied":    {save: filter + "echo '*nat\n:DOCKER - [0:0]'", want: true},
		"filter gone":    {save: nat + "echo '*filter\n-A FORWARD -j DOCKER-USER'", want: true},
		"not needed":     {notNeeded: true},
		"not root":       {save: "exit 4"},
		"other backend":  {legacySave: nat + filter},
		"unlisted table": {save: nat + "echo '# Table filter is incompatible'"},
	} {
		t.Run(name, func(t *testing.T) {
			rules := DockerRules{Needed: func(context.Context) bool { return !c.notNeeded }}
			check := func(when string, want bool) {
				rules.check(t.Context())
				if _, got := rules.Missing(); got != want {
					t.Errorf("%s: missing = %v, want %v", when, got, want)
				}
			}
			for range 2 {
				fakeCommands(t, map[string]string{"iptables-save": c.save, "iptables-legacy-save": c.legacySave})
				check("while Docker may still restore them", false)
				check("at the second check", c.want)
				fakeCommands(t, map[string]string{"iptables-save": nat + filter})
				check("after a restart of Docker", false)
			}
		})
	}
}

func TestMissingRulesOfDockersNftablesBackendAreReported(t *testing.T) {
	network := newTestNetwork(t)
	if _, err := exec.LookPath("nft"); err != nil {
		testutil.Missing(t, "needs nft (apt-get install nftables)")
	}

	table := func(name string) string {
		return "table " + name + " {\nchain filter-FORWARD { type filter hook forward priority filter; counter; }\n}\n"
	}
	inPlace := table("ip docker-bridges")
	rules := DockerRules{Needed: func(context.Context) bool { return true }, UsesNftables: func() bool { return true }}

	for _, step := range []struct {
		name, script string
		want         bool
	}{
		{"no iptables rules", "flush ruleset\n" + inPlace, false},
		{"flushed", "flush ruleset\n", true},
		{"only other tables", table("ip other") + table("ip6 docker-bridges"), true},
		{"restored", inPlace, false},
		{"table emptied", "flush table ip docker-bridges\n", true},
	} {
		network.run("node", step.script, "nft", "-f", "-")
		network.mustRunIn("node", func() error {
			rules.check(t.Context())
			rules.check(t.Context())
			if _, got := rules.Missing(); got != step.want {
				return fmt.Errorf("%s: missing = %v, want %v", step.name, got, step.want)
			}
			return nil
		})
	}
}
