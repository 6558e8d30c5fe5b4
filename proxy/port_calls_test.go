package proxy

import (
	"slices"
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestPortIsCalledForAsLongAsAConnectionLasts(t *testing.T) {
	port := echoPort(t, 1)
	p := startProxy(t, "n1", &turnCounter{}, targetTable(1, 5432, localTarget("n1")))
	addr := addPortListener(t, p, port)
	if got := p.CalledPorts(); len(got) > 0 {
		t.Errorf("called ports = %v, want none before the first connection", got)
	}

	conn, _, _ := dialTCPService(t, addr)
	for range 2 {
		if got, want := p.CalledPorts(), []ServicePort{{"db", port}}; !slices.Equal(got, want) {
			t.Errorf("called ports = %v, want %v", got, want)
		}
	}

	conn.Close()
	testutil.WaitFor(t, "the port is forgotten", func() bool { return len(p.CalledPorts()) == 0 })
}

func TestClosedConnectionIsReturnedOnce(t *testing.T) {
	var p Proxy
	p.portCalls.add(destination{service: "db"}, 1)
	p.portCalls.add(destination{service: "db"}, -1)

	if first, second := p.CalledPorts(), p.CalledPorts(); len(first) != 1 || len(second) != 0 {
		t.Errorf("called ports = %v and then %v, want one and then none", first, second)
	}
}
