package network

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"orch/agent/cluster"
	"orch/agent/network/firewall"
	"orch/agent/runner/engine"
	"orch/agent/runner/engine/docker"
	"orch/fsm"
	"orch/fsm/appspec"
)

var (
	rehearsalSubnet = netip.MustParsePrefix("172.16.5.0/24")
	wikiSubnet      = netip.MustParsePrefix("172.16.6.0/24")
)

// rehearsalCommands add the project wiki, which may call all, and its rehearsal wiki-r.
func rehearsalCommands() []fsm.Command {
	web := func(project string) appspec.Spec {
		return appspec.Spec{Name: project + "-web", Project: project, Private: true,
			Separated: appspec.Separated{Services: map[string]string{"web": project + "-web"}}}
	}
	mail := appspec.Spec{Name: "mail", Project: "blog", Private: true,
		SharedWith: []string{appspec.PreviewsPrefix + "wiki"}}
	return []fsm.Command{
		fsm.PutProject{Name: "wiki", Isolated: true, Settings: fsm.ProjectSettings{CallAll: true}},
		fsm.PutService{Spec: web("wiki")}, fsm.PutService{Spec: mail},
		fsm.PutPreview{Parent: "wiki", Name: "r", Rehearsal: true}, fsm.PutService{Spec: web("wiki-r")},
		fsm.Place{Service: "wiki-web", Number: 1, Node: "n1", Port: 8001},
		fsm.Place{Service: "wiki-r-web", Number: 1, Node: "n1", Port: 8002},
	}
}

// restartedNetwork returns a node without an engine, whose earlier process had the networks of wiki and wiki-r.
func restartedNetwork(t *testing.T, v *fsm.State) *Network {
	n := &Network{cfg: Config{NodeID: "n1", DataDir: t.TempDir()}}
	n.views = &cluster.Views{Store: fsm.NewStore(), Saved: v}
	before := openProjectNetworks(n)
	closed := firewall.ClosedBridge(netip.MustParsePrefix("169.254.32.0/22"), rehearsalSubnet)
	for project, network := range map[string]docker.Network{
		"wiki":   {Subnet: wikiSubnet, Bridge: firewall.ProjectBridge(wikiSubnet)},
		"wiki-r": {Subnet: rehearsalSubnet, Bridge: closed},
	} {
		network.ID, network.Labels = project, map[string]string{labelProject: project}
		if err := before.remember(project, network); err != nil {
			t.Fatal(err)
		}
	}
	n.projects, n.calls = openProjectNetworks(n), &callGuard{Network: n}
	return n
}

func TestNetworkStaysClosedWithAnOutdatedState(t *testing.T) {
	n := restartedNetwork(t, twoProjectState(t)) // it has no isolated project
	for addr, want := range map[string]bool{
		"172.16.5.2": true, "::ffff:172.16.5.2": true, "172.16.6.2": false, "172.17.0.20": false, "fd00::1": false,
	} {
		if got := n.IsClosed(netip.MustParseAddr(addr)); got != want {
			t.Errorf("IsClosed(%s) = %t, want %t", addr, got, want)
		}
	}
	for _, callee := range []string{"mysql", "unknown"} {
		if _, allowed, _ := n.calls.decide(netip.MustParseAddr("172.16.5.2"), callee); allowed {
			t.Errorf("the rehearsal may call %s", callee)
		}
	}
}

func TestRehearsalCallsOnlyItselfAndHasNoOtherCaller(t *testing.T) {
	n := restartedNetwork(t, twoProjectState(t, rehearsalCommands()...))
	v := n.views.View()
	for _, sv := range v.Services {
		own := sv.Name == "wiki-r-web"
		_, fromRehearsal, _ := n.calls.decide(netip.MustParseAddr("172.16.5.2"), sv.Name)
		_, fromWiki, _ := n.calls.decide(netip.MustParseAddr("172.16.6.2"), sv.Name)
		if fromRehearsal != own || fromWiki == own {
			t.Errorf("%s may be called by the rehearsal = %t, and by wiki = %t; want %t and %t", sv.Name,
				fromRehearsal, fromWiki, own, !own)
		}
	}
	address := func(number int) netip.Addr { return netip.AddrFrom4([4]byte{169, 254, 32, byte(number)}) }
	iso := isolationOf(v, "n1", n.projects.known.Load().bySubnet, address)
	own, _ := v.Service("wiki-r-web")
	if c := iso.Callers[0]; c.All || !slices.Equal(c.Services, []netip.Addr{address(own.AddressNumber)}) {
		t.Errorf("the rehearsal = %+v, want it to reach only its own service", c)
	}
	if !slices.Equal(iso.ClosedPorts, []uint16{8002}) {
		t.Errorf("closed ports = %v, want the rehearsal's 8002", iso.ClosedPorts)
	}
}

func TestRehearsalOnAnInternalNetworkDoesNotReachItsNode(t *testing.T) {
	v := twoProjectState(t, rehearsalCommands()...)
	for project, want := range map[string]bool{"wiki": true, "wiki-r": false, "unknown": false} {
		from := fsm.Caller{Project: project, Networks: appspec.Networks{{Name: "back", Internal: true}}}
		iso := isolationOf(v, "n1", bridgeOf(from), func(int) netip.Addr { return netip.Addr{} })
		if got := iso.Callers[0].Internal; got != want {
			t.Errorf("the bridge of %s reaches its node = %t, want %t", project, got, want)
		}
	}
}

func TestNodeWithoutRulesRefusesOnlyRehearsals(t *testing.T) {
	for want, configure := range map[string]func(*Network){
		"plain processes": func(*Network) {},
		"need root":       func(n *Network) { n.cfg.Engine = &docker.Engine{} },
		"--firewall off": func(n *Network) {
			n.cfg.Engine, n.cfg.FirewallOff, n.Redirect = &docker.Engine{}, true, &portRedirect{}
		},
	} {
		n := restartedNetwork(t, twoProjectState(t, rehearsalCommands()...))
		configure(n)
		join := func(service string) error { return n.JoinNetwork(t.Context(), service, nil, &engine.Spec{}) }
		if err := join("wiki-r-web"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the rehearsal's container: err = %v, want %q", err, want)
		}
		if err := join("mysql"); err != nil {
			t.Errorf("%s: another container: %v", want, err)
		}
		if err := join("removed"); !errors.Is(err, fsm.ErrNoSuchService) {
			t.Errorf("%s: the container of a removed service: err = %v, want ErrNoSuchService", want, err)
		}
	}
}

func TestRehearsalDoesNotJoinABridgeThatTheRulesMiss(t *testing.T) {
	n := &Network{Discovery: twoProjectNames(t).discovery}
	otherBlock := netip.MustParsePrefix("169.254.1.0/24")
	bridges := []string{firewall.ProjectBridge(rehearsalSubnet), firewall.ClosedBridge(otherBlock, rehearsalSubnet)}
	for _, bridge := range bridges {
		network := docker.Network{Bridge: bridge, Subnet: rehearsalSubnet}
		if err := n.closeNetwork(t.Context(), network, &engine.Spec{DNS: []string{"169.254.32.2"}}); err == nil {
			t.Errorf("a container may start on %s", bridge)
		}
	}
}
