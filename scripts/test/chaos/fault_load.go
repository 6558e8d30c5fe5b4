package chaos

import (
	"context"
	"strings"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
)

// Faults that put extra load on a machine.
var (
	cpuStarved = shellFault("every core is busy",
		backgroundCommand("busy")+"bash -c 'for i in $(seq $(nproc)); do while :; do :; done & done; wait'", "systemctl stop busy")
	requestFlood = Fault{Name: "requests arrive at ten times the service's capacity", AddsLoad: true, Overloads: true,
		inject: runFlood}.withFixture(cpuLimited)
	busyClients = stressFault("200 clients send requests as fast as they can", "requests")
	idleClients = stressFault("10,000 clients hold idle connections", "idle")
	slowClients = stressFault("1,000 clients send endless request bodies", "slow")
)

func stressFault(name, load string) Fault {
	return Fault{Name: name, AddsLoad: true, inject: shellAction("chaostool press " + load + " $IP:80 " + serviceHost + " 20s < <(sleep 30)")}
}

// runFlood floods all machines from the client container. On a machine, the flood would take memory
// from the node.
func runFlood(m *machines.Machine, ctx context.Context) error {
	_, err := testcluster.Docker(ctx, "exec", m.Client(), "bash", "-c",
		"chaostool flood "+strings.Join(append(m.Peers(), m.IP), ",")+" "+serviceHost+" 1m < <(sleep 120 2>&-)")
	return err
}
