package network

import (
	"net/netip"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestForwardingHeadersDoNotCrossIsolation(t *testing.T) {
	wikiService := func(name string) fsm.Command {
		return fsm.PutService{Spec: appspec.Spec{
			Name: "wiki-" + name, Project: "wiki", Private: true, DefaultsLevel: appspec.ComposeLevel,
			Separated: appspec.Separated{Services: map[string]string{name: "wiki-" + name}},
		}}
	}
	n := restartedNetwork(t, twoProjectState(t,
		fsm.PutProject{Name: "wiki", Isolated: true}, wikiService("web"),
		fsm.PutService{Spec: appspec.Spec{Name: "mail", Project: "blog", Private: true, SharedWith: []string{"wiki"}}},
	))

	const ofWiki, host = "172.16.6.2", "127.0.0.1"
	for _, c := range []struct {
		from, to string
		trusted  bool
	}{
		{ofWiki, "wiki-web", true},
		{ofWiki, "mail", false},
		{host, "wiki-web", false},
		{host, "mail", true},
	} {
		from := netip.MustParseAddr(c.from)
		if _, allowed, _ := n.calls.decide(from, c.to); !allowed {
			t.Errorf("%s may not call %s at all", c.from, c.to)
		}
		if got := n.TrustsCall(from, c.to); got != c.trusted {
			t.Errorf("TrustsCall(%s, %s) = %t, want %t", c.from, c.to, got, c.trusted)
		}
	}

	if open := restartedNetwork(t, twoProjectState(t)); !open.TrustsCall(netip.MustParseAddr("172.17.0.20"), "mysql") {
		t.Error("a call between open projects is not trusted")
	}
}
