package apply

import (
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestLiveAddresses(t *testing.T) {
	nodes := []api.NodeInfo{{Addr: "10.0.0.1", Status: fsm.NodeDead},
		{Addr: "10.0.0.2", ProxyAddr: ":8080", Status: fsm.NodeAlive}}
	certificates := []api.CertificateInfo{{Names: []string{"*.shop.test"}, State: "valid"},
		{Names: []string{"new.test"}, State: "ordered"}}
	root := []string{"/"}
	for want, s := range map[string]api.ServiceStatus{
		"https://a.shop.test http://new.test": {Hosts: []string{"a.shop.test", "new.test"}, Routes: root},
		"http://10.0.0.2:8080/api":            {Routes: []string{"/api"}},
		"port 5432 of every node":             {Private: true, Ports: []appspec.PublishedPort{{Public: 5432}}},
		"":                                    {Name: "db", Private: true, Routes: root, ContainerPort: 5432},
	} {
		if got := strings.Join(LiveAddresses(s, nodes, certificates), " "); got != want {
			t.Errorf("addresses = %q, want %q", got, want)
		}
	}
}

func TestNoURLIsLiveWhilePortsAreDeferred(t *testing.T) {
	nodes := []api.NodeInfo{{Addr: "10.0.0.1", Status: fsm.NodeAlive, PortsDeferred: true}}
	for _, hosts := range [][]string{nil, {"example.com"}} {
		if got := LiveAddresses(api.ServiceStatus{Hosts: hosts, Routes: []string{"/"}}, nodes, nil); len(got) > 0 {
			t.Errorf("addresses = %q, want none", got)
		}
	}
}
