package chaos

import (
	"context"
	"strings"

	"orch/scripts/machines"
	"orch/scripts/testcluster"
)

// Loads that a machine has to bear beside its clients.
var (
	cpuStarved   = shellFault("every core is busy", backgroundCommand("busy")+"bash -c 'for i in $(seq $(nproc)); do while :; do :; done & done; wait'", "systemctl stop busy")
	requestFlood = Fault{Name: "ten times as many requests come as can be answered", AddsLoad: true, Overloads: true, fixture: cpuLimited, inject: runFlood}
	busyClients  = stressFault("200 clients ask as fast as they are answered", "requests")
	idleClients  = stressFault("10,000 clients keep a connection", "idle")
	slowClients  = stressFault("1,000 clients send a body that does not end", "slow")
)

func stressFault(name, load string) Fault {
	return Fault{Name: name, AddsLoad: true, inject: shellAction("chaostool press " + load + " $IP:80 " + serviceHost + " 20s < <(sleep 30)")}
}

// runFlood comes to all machines from the client: on one of them it would take the node's memory.
func runFlood(m *machines.Machine, ctx context.Context) error {
	_, err := testcluster.Docker(ctx, "exec", m.Client(), "bash", "-c", "chaostool flood "+strings.Join(append(m.Peers(), m.IP), ",")+" "+serviceHost+" 1m < <(sleep 120 2>&-)")
	return err
}
