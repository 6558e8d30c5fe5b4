package chaos

import (
	"context"
	"strings"

	"orch/scripts/machines"
	"orch/scripts/testcluster"
)

// Loads that a machine has to bear beside its clients.
var (
	starved = shell("every core is busy", background("busy")+"bash -c 'for i in $(seq $(nproc)); do while :; do :; done & done; wait'", "systemctl stop busy")
	flooded = Fault{Name: "ten times as many requests come as can be answered", Presses: true, Overloads: true, needs: weak, strike: flood}
	hurried = pressed("200 clients ask as fast as they are answered", "requests")
	idled   = pressed("10,000 clients keep a connection", "idle")
	slowed  = pressed("1,000 clients send a body that does not end", "slow")
)

func pressed(name, load string) Fault {
	return Fault{Name: name, Presses: true, strike: typed("chaostool press " + load + " $IP:80 " + host + " 20s < <(sleep 30)")}
}

// flood comes to all machines from the client: on one of them it would take the node's memory.
func flood(m *machines.Machine, ctx context.Context) error {
	_, err := testcluster.Docker(ctx, "exec", m.Client(), "bash", "-c", "chaostool flood "+strings.Join(append(m.Peers(), m.IP), ",")+" "+host+" 1m < <(sleep 120 2>&-)")
	return err
}
