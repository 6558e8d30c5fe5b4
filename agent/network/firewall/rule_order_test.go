package firewall

import (
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// tailscaleRules imitate util/linuxfw/iptables_runner.go of github.com/tailscale/tailscale, with lan0 as the tailnet.
const tailscaleRules = `:ts-input - [0:0]
:ts-forward - [0:0]
-I INPUT 1 -j ts-input
-I FORWARD 1 -j ts-forward
-A ts-input -i lan0 -j ACCEPT
-A ts-forward -i lan0 -j MARK --set-mark 0x40000/0xff0000
-A ts-forward -m mark --mark 0x40000/0xff0000 -j ACCEPT
-A ts-forward -o lan0 -j ACCEPT
`

func (network *testNetwork) addRules(table, rules string) {
	network.t.Helper()
	network.run("node", "*"+table+"\n"+rules+"COMMIT\n", "iptables-restore", "--noflush")
}

func TestPortsStayClosedIfAnotherProgramAcceptsFirst(t *testing.T) {
	for name, theirs := range map[string]string{
		"Tailscale":           tailscaleRules,
		"without DOCKER-USER": "-D FORWARD -j DOCKER-USER\n" + tailscaleRules,
	} {
		t.Run(name, func(t *testing.T) {
			network := newTestNetwork(t)
			network.serve("container", ":80")
			network.serve("container", ":8000")
			network.serve("node", nodeAddr+":8500")
			network.serve("node", ":22")
			network.startFirewall(nil, neighborAddrs["peer"]).stop()
			// Only the other program's rules let packets past the two DROPs.
			network.addRules("filter", theirs+"-A INPUT -j DROP\n-I DOCKER-USER -p tcp --dport 8000 -j DROP\n"+
				"-I DOCKER-USER -s 10.77.0.4 -j ACCEPT\n-I INPUT -s 10.77.0.4 -j ACCEPT\n")
			network.expectOpen("outsider", nodeAddr+":8000")
			before := network.listFilterTable()

			fw := network.startFirewall(nil, neighborAddrs["peer"])
			for _, port := range []string{":8000", ":8500"} {
				network.expectBlocked("outsider", nodeAddr+port)
				network.expectOpen("peer", nodeAddr+port)
			}
			network.expectOpen("outsider", nodeAddr+":22")
			network.expectOpen("outsider", nodeAddr+":9000")
			network.expectOpen("newcomer", nodeAddr+":8500") // the administrator's exceptions
			if name != "without DOCKER-USER" {
				network.expectOpen("newcomer", nodeAddr+":8000")
			}
			if strings.Contains(fw.log.String(), "WARN") {
				t.Errorf("the rules do not settle:\n%s", fw.log.String())
			}

			network.addRules("filter", "-I FORWARD -j ts-forward\n") // as when that program restarts
			testutil.WaitFor(t, "the port is closed again", func() bool {
				return !network.reaches("outsider", nodeAddr+":8000", blockedTimeout)
			})
			fw.stop()
			network.addRules("filter", "-D FORWARD -j ts-forward\n")
			network.mustRunIn("node", func() error { return fw.Remove(t.Context()) })
			if got, want := withoutCounters(network.listFilterTable()), withoutOurRules(before); got != want {
				t.Errorf("rules after Remove:\n%s\nwant:\n%s", got, want)
			}
		})
	}
}

func TestDirectAcceptIsAnExceptionUntilABypassPrecedesIt(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80")
	network.serve("node", nodeAddr+":8500")
	check := func(newRules string, expect func(host, addr string), wantWarnings int) {
		t.Helper()
		network.addRules("filter", newRules)
		fw := network.startFirewall(nil, neighborAddrs["peer"])
		defer fw.stop()
		expect("outsider", nodeAddr+":8000")
		expect("outsider", nodeAddr+":8500")
		if log := fw.log.String(); strings.Count(log, `rule="-i lan0 -j ACCEPT"`) != wantWarnings {
			t.Errorf("after\n%swant %d warnings that name the exception, got:\n%s", newRules, wantWarnings, log)
		}
	}
	const exceptions = "-I INPUT -i lan0 -j ACCEPT\n-I FORWARD -i lan0 -j ACCEPT\n"
	const restart = "-D INPUT -j ts-input\n-I INPUT -j ts-input\n-D FORWARD -j ts-forward\n-I FORWARD -j ts-forward\n"
	network.startFirewall(nil, neighborAddrs["peer"]).stop()
	check(tailscaleRules+exceptions, network.expectOpen, 0)
	check(restart, network.expectBlocked, 2)
	check(exceptions, network.expectOpen, 0)
}

// Docker inserts the rules of a new network at the top, and only then moves DOCKER-USER ahead of them again.
func TestDockerNetworkRulesAreNoExceptions(t *testing.T) {
	network := newTestNetwork(t)
	network.serve("container", ":80")
	network.startFirewall(nil, neighborAddrs["peer"]).stop()
	network.addRules("filter", `:DOCKER - [0:0]
-A DOCKER -d 172.16.0.2 -j ACCEPT
-I FORWARD -i lan0 -j ACCEPT
-I FORWARD -i br-new -o docker0 -j ACCEPT
-I FORWARD -i br-new -o br-new -j ACCEPT
-I FORWARD -i br-new ! -o br-new -j ACCEPT
-I FORWARD -o br-new -j DOCKER
-I FORWARD -o br-new -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-I FORWARD -o br-next -j DOCKER
-I INPUT -i br-new -j ACCEPT
-I INPUT -j DOCKER
`)

	fw := network.startFirewall(nil, neighborAddrs["peer"])
	defer fw.stop()

	network.expectBlocked("outsider", nodeAddr+":8000")
	log := fw.log.String()
	exceptions := []string{"-i lan0 -j ACCEPT", "-i br-new -o docker0 -j ACCEPT", "-i br-new -j ACCEPT"}
	for _, rule := range exceptions {
		if !strings.Contains(log, `rule="`+rule+`"`) {
			t.Errorf("no warning names the administrator's rule %q:\n%s", rule, log)
		}
	}
	if strings.Count(log, "WARN") != len(exceptions) {
		t.Errorf("want a warning only for each of the administrator's rules, got:\n%s", log)
	}
}

func withoutOurRules(listing string) (out string) {
	for line := range strings.Lines(withoutCounters(listing)) {
		if !strings.Contains(line, chainPrefix) {
			out += line
		}
	}
	return out
}

func TestIsolationHoldsIfAnotherProgramAcceptsFirst(t *testing.T) {
	network, iso := newIsolatedNetwork(t)
	if _, err := exec.LookPath("nft"); err != nil {
		testutil.Missing(t, "needs the package nftables")
	}
	peer := neighborAddrs["peer"] + ":8002"
	network.serve("peer", peer)
	r := NewRedirect(RedirectConfig{ServiceRange: testBlock, Listener: netip.MustParseAddrPort("169.254.32.1:7484")})
	check := func() { network.mustRunIn("node", func() error { return r.ensureDirect(t.Context(), iso) }) }
	check()
	network.addRules("filter", tailscaleRules)
	network.expectRefused("staging", peer) // even before the next check

	network.run("node", dockerNftables, "nft", "-f", "-")
	for table, parent := range map[string]string{"mangle": chainPrerouting, "nat": chainPrerouting, "filter": chainForward} {
		network.addRules(table, ":vpn - [0:0]\n-A vpn -i docker0+ -j ACCEPT\n-I "+parent+" -j vpn\n")
	}
	network.expectOpen("staging", nodeAddr+":8003")
	check()
	network.expectRefused("staging", peer)
	network.expectRefused("staging", nodeAddr+":8003")
}
