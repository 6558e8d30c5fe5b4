package chaos

import (
	"fmt"
	"strings"

	"orch/scripts/test/machines"
)

// Network faults. Clients can still reach a machine that is only partitioned from the other
// machines.
var (
	disconnected = impairsNetwork(losesMachine(Fault{Name: "the machine is disconnected",
		inject: (*machines.Machine).Disconnect, revert: (*machines.Machine).Reconnect}))
	partitioned     = breaksLinks(dropPackets("the machine is partitioned from the others", "-s $PEERS", "-d $PEERS"))
	inboundDropped  = breaksLinks(dropPackets("the machine receives nothing from the others", "-s $PEERS", "-"))
	outboundDropped = breaksLinks(dropPackets("the others receive nothing from the machine", "-", "-d $PEERS"))
	raftBlocked     = dropPackets("Raft traffic is blocked", "-p tcp -m multiport --ports 7481", "-p tcp -m multiport --ports 7481")
	gossipBlocked   = shellFault("gossip traffic is blocked",
		"for p in tcp udp; do iptables -w -t raw -I PREROUTING -i eth0 -p $p -m multiport --ports 7482 -j DROP; iptables -w -t mangle -I POSTROUTING -o eth0 -p $p -m multiport --ports 7482 -j DROP; done",
		"for p in tcp udp; do iptables -w -t raw -D PREROUTING -i eth0 -p $p -m multiport --ports 7482 -j DROP; iptables -w -t mangle -D POSTROUTING -o eth0 -p $p -m multiport --ports 7482 -j DROP; done")
	linkCut             = breaksLinks(dropPackets("the link to one other machine is cut", "-s $NEXT", "-d $NEXT"))
	nextPeerDropped     = breaksLinks(dropPackets("packets from the next machine are dropped", "-s $NEXT", "-"))
	previousPeerDropped = breaksLinks(dropPackets("packets from the previous machine are dropped", "-s $LAST", "-"))
	containersBlocked   = breaksLinks(dropPackets("the containers on the other machines are unreachable",
		"-", "-d $PEERS -p tcp --dport 8000:8999"))
	// netem is not used because some kernels lack it. The final ping confirms that packets are
	// delayed.
	packetDelay = shellFault("each packet takes 100 ms ± 50 ms",
		"rm -f /run/delay; "+backgroundCommand("delay")+"-p StandardOutput=file:/run/delay chaostool delay 100ms 50ms; "+retryCommand("grep -qs ready /run/delay")+
			"; iptables -w -t raw -I "+delayRule+"; "+retryCommand("ping -U -c 1 $NEXT | grep -Eq 'time=([5-9][0-9]|[0-9]{3})'"),
		"iptables -w -t raw -D "+delayRule+"; systemctl stop delay")
	registryDead = shellFault("the registry does not respond", "systemctl kill --signal=STOP registry",
		"systemctl kill --signal=CONT registry").withFixture(fromRegistry)
	heavyPacketLoss = dropPackets("5% of packets are lost", "-s $PEERS -m statistic --mode random --probability 0.05", "-")
	lightPacketLoss = dropPackets("2% of packets are lost", "-s $PEERS -m statistic --mode random --probability 0.02", "-")
	dnsBlocked      = dropPackets("no DNS server responds", "-p udp --sport 53", "-p udp --dport 53")
)

// delayRule is the iptables rule that sends packets to `chaostool delay`.
const delayRule = "PREROUTING -i eth0 -s $PEERS -j NFQUEUE --queue-bypass"

// dropPackets returns a fault that drops the inbound and outbound packets that match the given
// iptables expressions, where "-" matches none. Both tables are evaluated before the node's own
// rules.
func dropPackets(name, inbound, outbound string) Fault {
	var inject, revert []string
	for chain, match := range map[string]string{"raw %s PREROUTING -i eth0": inbound, "mangle %s POSTROUTING -o eth0": outbound} {
		if match != "-" {
			inject = append(inject, fmt.Sprintf("iptables -w -t "+chain+" %s -j DROP", "-I", match))
			revert = append(revert, fmt.Sprintf("iptables -w -t "+chain+" %s -j DROP", "-D", match))
		}
	}
	return shellFault(name, strings.Join(inject, "; "), strings.Join(revert, "; "))
}

// breaksLinks marks a fault that keeps some nodes from reaching each other, or each other's containers.
func breaksLinks(f Fault) Fault { return impairsNetwork(killsContainers(f)) }
