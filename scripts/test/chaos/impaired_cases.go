package chaos

import (
	"context"
	_ "embed"
	"fmt"
	"strings"
	"time"

	"orch/scripts/test/chaos/observed"
	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
)

// halfWorkingTime is long enough for an alert about the shop's requests, which could advise scaling.
const halfWorkingTime = 90 * time.Second

// Faults with which a machine half works.
var (
	// The receivers drop the packets, because a sender's kernel would notice.
	largePacketsLost = impairsNetwork(dropsRequests(Fault{
		Name:   "packets over 1,400 bytes vanish between the machine and the others",
		inject: editLargePacketRules("-I"), revert: editLargePacketRules("-D"),
	}))
	forwardingOff = impairsNetwork(dropsRequests(shellFault("ip_forward is reset to 0",
		"sysctl -w net.ipv4.ip_forward=0", "sysctl -w net.ipv4.ip_forward=1")))
	engineHangs = impairsEngine(shellFault("dockerd hangs",
		"systemctl kill --signal=STOP --kill-whom=main docker", "systemctl kill --signal=CONT --kill-whom=main docker"))
)

// Faults with which every machine works.
var (
	severePacketLoss = dropPackets("15% of packets are lost in each direction",
		"-s $PEERS -m statistic --mode random --probability 0.15",
		"-d $PEERS -m statistic --mode random --probability 0.15")
	acceptQueueFull = shellFault("a container's accept queue is full", signalStuck("USR1"), signalStuck("HUP"))
	portClosed      = shellFault("a container closes its port", signalStuck("USR2"), signalStuck("HUP"))
)

// Commands whose output is checked.
var (
	statusPrinted = recordedCommand("orchctl status is run", "orchctl status; sleep 1; orchctl status")
	updateAwaited = recordedCommand("a new version is applied, and apply waits for it",
		applyCommand("--wait 3m", `RELEASE: "1"`, `RELEASE: "$EPOCHSECONDS"`))
)

const redisRunsHere = `[ -n "$(docker ps -q --filter label=orch.service=` + redisName + `)" ]`

var (
	// With this fixture, a case also records the notifications and the dashboard.
	webhookTarget = &fixture{deploy: (*Harness).addWebhook, remove: (*Harness).removeWebhook}

	redisOnLeader   = &fixture{setUp: "if " + redisRunsHere + "; then " + becomeLeader + "; fi"}
	redisOnFollower = &fixture{setUp: "if ! " + redisRunsHere + "; then " + becomeLeader + "; fi"}
	becomeLeader    = retryCommand("orchctl transfer $SELF")

	stuckShop = &fixture{deploy: (*Harness).deployStuckShop, remove: (*Harness).removeShop, visitsShop: true}
)

// impairedNodeCases returns the cases in which one node half works, and must be named.
func impairedNodeCases() []Case {
	return []Case{
		networkImpairedCase("large-packets-lost", largePacketsLost, "a follower", redisOnFollower),
		networkImpairedCase("leader-large-packets-lost", largePacketsLost, "the leader", redisOnLeader),
		networkImpairedCase("forwarding-off", forwardingOff, "a follower", redisOnFollower),
		networkImpairedCase("leader-forwarding-off", forwardingOff, "the leader", redisOnLeader),
		engineHangsCase("engine-hangs", Follower),
		engineHangsCase("leader-engine-hangs", Leader),
	}
}

// networkImpairedCase hits the machine of Redis, so that the shop on the other machines looks overloaded.
func networkImpairedCase(name string, f Fault, role string, redisRole *fixture) Case {
	f = f.withFixture(redisShop).withFixture(redisRole).withFixture(webhookTarget)
	steps := sequence(Step{0, redisMachine, f, halfWorkingTime}, Step{namingLimit, OtherFollower, statusPrinted, 0})
	return Case{name, f.Name + ", on " + role + " that runs Redis", longRecovery, steps,
		[]property{nodeIsNamed, noScalingAdvice, nothingMoves, impairmentEnds}}
}

// engineHangsCase reverts its fault only when apply has ended, because a schedule waits for each step.
func engineHangsCase(name string, on Target) Case {
	steps := sequence(
		Step{0, on, engineHangs.withFixture(webhookTarget), namingLimit + 2*time.Second},
		Step{namingLimit, OtherFollower, statusPrinted, 0},
		Step{namingLimit + time.Second, OtherFollower, updateAwaited, 0})
	return Case{name, engineHangs.Name + " on " + on.String() + ", and then the service is updated", longRecovery,
		steps, []property{nodeIsNamed, noScalingAdvice, nothingMoves, impairmentEnds, updateSkipsStop, keepsServing}}
}

// falseAlarmCases returns cases that resemble a node that half works. A common property checks that none is named.
func falseAlarmCases() []Case {
	const lossTime, stuckTime = 150 * time.Second, 65 * time.Second
	lossy := dropsRequests(severePacketLoss).withFixture(webhookTarget)
	queueFull := acceptQueueFull.withFixture(stuckShop).withFixture(webhookTarget)

	// With one container of the service and one of the ledger, a machine has no container that works.
	stuck := sequence(
		Step{0, OtherFollower, minReplicas("1"), 0}, Step{0, OtherFollower, scaledTo("1"), 0},
		Step{10 * time.Second, AllMachines, queueFull, stuckTime},
		Step{15*time.Second + stuckTime, AllMachines, portClosed, stuckTime},
		Step{15*time.Second + 2*stuckTime, OtherFollower, autoscalingResumed, 0},
		Step{15*time.Second + 2*stuckTime, OtherFollower, minReplicas("3"), 0})

	return []Case{
		{"follower-loses-packets", lossy.Name + " on a follower, for 150 s", longRecovery,
			singleFault(Follower, lossy, lossTime), []property{keepsServing, noReplacements}},
		{"containers-accept-nothing", "containers pass their command check, first with a full accept queue and then " +
			"with a closed port", longRecovery, stuck, []property{keepsServing}},
	}
}

func editLargePacketRules(operation string) action {
	return func(m *machines.Machine, ctx context.Context) error {
		rule := "iptables -w -t raw " + operation + " PREROUTING -i eth0 -m length --length 1401:65535 -j DROP -s "
		for _, other := range m.Others() {
			if err := shellAction(rule+m.IP)(other, ctx); err != nil {
				return err
			}
		}
		return shellAction(rule+"$PEERS")(m, ctx)
	}
}

func (h *Harness) addWebhook(ctx context.Context) error {
	addresses, err := testcluster.Docker(ctx, "exec", h.Client, "hostname", "-I")
	if err != nil {
		return err
	}

	ip, _, _ := strings.Cut(addresses, " ")
	_, err = h.Machines[0].Exec(ctx, "orchctl notify add --name chaos http://"+ip+":"+observed.WebhookPort)
	return err
}

// removeWebhook also clears the alerts, so that the same problem in the next case does not count as flapping.
func (h *Harness) removeWebhook(ctx context.Context) error {
	return shellAction(retryCommand("orchctl notify rm chaos"))(h.Machines[0], ctx)
}

// stuckShopSpec is a service whose check passes, whatever becomes of its port.
const stuckShopSpec = `name: ` + shopName + `
image: redis-shop:1
hosts: [` + shopHost + `]
container_port: 8000
port_base: 8500
command: [python3, /srv/stuck.py]
files: [{target: /srv/stuck.py, content: %q}]
health: {command: ["true"], interval: 5s, timeout: 30s, start_timeout: 1m}
scale: {min: 3, max: 3}
rollout: {steady: 1s, healthy_within: 2m}
`

//go:embed testdata/stuck.py
var stuckSource string

func (h *Harness) deployStuckShop(ctx context.Context) error {
	return h.deployWithShopImage(ctx, fmt.Sprintf(stuckShopSpec, stuckSource))
}

func signalStuck(signal string) string {
	return "docker ps -q --filter label=orch.service=" + shopName + " | xargs -r docker kill --signal " + signal
}
