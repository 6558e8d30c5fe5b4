package network

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"orch/agent/network/discovery"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/fixture"
)

// withService returns the state of NewStore with one more service.
func withService(t *testing.T, spec appspec.Spec) *fsm.State {
	t.Helper()
	v := *fixture.NewStore(t).View()
	v.Services = append(slices.Clone(v.Services),
		fsm.Service{Name: spec.Name, AddressNumber: 9, Spec: spec.WithDefaults()})
	return &v
}

func TestPublishedPortsOfNode(t *testing.T) {
	v := withService(t, appspec.Spec{Name: "web", Image: "web", ContainerPort: 3000, Ports: []appspec.PublishedPort{
		{Public: 8000, Container: 3000}, // a container on n1 has it
		{Public: 8001, Container: 3000}, // a container on n2 has it
		{Public: 443, Container: 443},
		{Public: 80, Container: 81},
		{Public: 7483, Container: 22, Address: appspec.LoopbackAddress},
		{Public: 8080, Container: 22, Address: appspec.LoopbackAddress},
	}})
	c := Config{NodeID: "n2", ProxyAddr: "10.0.0.2:80", TLSAddr: "10.0.0.2:443", MetricsAddr: "127.0.0.1:7483"}
	ports := publishedPorts(v, c, false)
	var got []string
	var faults []discovery.PortFault
	for _, p := range ports {
		got = append(got, fmt.Sprintf("%s:%d to %d, %v", p.Host, p.Port, p.Container, p.Blocked))
		if p.Blocked != nil {
			faults = append(faults, discovery.PortFault{Port: p.Port})
		}
	}
	want := []string{
		":8000 to 0, <nil>", ":443 to 443, <nil>", ":80 to 81, orchd listens there itself (--proxy-addr 10.0.0.2:80)",
		"127.0.0.1:7483 to 22, orchd listens there itself (--metrics-addr 127.0.0.1:7483)", "127.0.0.1:8080 to 22, <nil>",
	}
	if !slices.Equal(got, want) {
		t.Errorf("ports = %q, want %q", got, want)
	}
	if open := externalPorts(ports, faults); !slices.Equal(open, []uint16{8000, 443}) {
		t.Errorf("ports open in the firewall = %v, want 8000 and 443", open)
	}
	if err := c.checkNotOwnPort("", 443, true); err == nil || !strings.Contains(err.Error(), "--tls-addr") {
		t.Errorf("port 443 with a certificate: err = %v, want it to name --tls-addr", err)
	}
}

func TestUnreadyAddresses(t *testing.T) {
	address := func(int) netip.Addr { return netip.MustParseAddr("169.254.32.10") }
	for want, spec := range map[string]appspec.Spec{
		"[169.254.32.10:5432]":                  {Protocol: appspec.TCP, ContainerPort: 5432},
		"[169.254.32.10:8000 169.254.32.10:80]": {Project: "shop", Private: true},
		"[]":                                    {Private: true},
	} {
		spec.Name, spec.Image = "db", "db"
		if got := fmt.Sprint(unreadyAddrs(withService(t, spec), address)); got != want {
			t.Errorf("%+v: addresses = %s, want %s", spec, got, want)
		}
	}
}
