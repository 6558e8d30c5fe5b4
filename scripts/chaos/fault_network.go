package chaos

import (
	"fmt"
	"strings"

	"orch/scripts/machines"
)

// Faults of the network. Clients reach a machine that is cut off from the others alone.
var (
	disconnected    = losesMachine(Fault{Name: "the machine is cut off", inject: (*machines.Machine).Disconnect, revert: (*machines.Machine).Reconnect})
	partitioned     = killsContainers(dropPackets("the machine is cut off from the others", "-s $PEERS", "-d $PEERS"))
	inboundDropped  = killsContainers(dropPackets("the machine receives nothing from the others", "-s $PEERS", "-"))
	outboundDropped = killsContainers(dropPackets("the others receive nothing from the machine", "-", "-d $PEERS"))
	raftBlocked     = dropPackets("Raft is cut off", "-p tcp -m multiport --ports 7481", "-p tcp -m multiport --ports 7481")
	gossipBlocked   = shellFault("gossip is cut off",
		"for p in tcp udp; do iptables -w -t raw -I PREROUTING -i eth0 -p $p -m multiport --ports 7482 -j DROP; iptables -w -t mangle -I POSTROUTING -o eth0 -p $p -m multiport --ports 7482 -j DROP; done",
		"for p in tcp udp; do iptables -w -t raw -D PREROUTING -i eth0 -p $p -m multiport --ports 7482 -j DROP; iptables -w -t mangle -D POSTROUTING -o eth0 -p $p -m multiport --ports 7482 -j DROP; done")
	linkCut             = killsContainers(dropPackets("the link to one other machine is cut", "-s $NEXT", "-d $NEXT"))
	nextPeerDropped     = killsContainers(dropPackets("nothing comes from the next machine", "-s $NEXT", "-"))
	previousPeerDropped = killsContainers(dropPackets("nothing comes from the machine before", "-s $LAST", "-"))
	containersBlocked   = killsContainers(dropPackets("the containers of the other machines are cut off", "-", "-d $PEERS -p tcp --dport 8000:8999"))
	// Not every kernel has netem. The last ping shows that packets do wait.
	packetDelay = shellFault("each packet takes 100 ms ± 50 ms",
		"rm -f /run/delay; "+backgroundCommand("delay")+"-p StandardOutput=file:/run/delay chaostool delay 100ms 50ms; "+retryCommand("grep -qs ready /run/delay")+
			"; iptables -w -t raw -I "+delayRule+"; "+retryCommand("ping -U -c 1 $NEXT | grep -Eq 'time=([5-9][0-9]|[0-9]{3})'"),
		"iptables -w -t raw -D "+delayRule+"; systemctl stop delay")
	registryDead    = shellFault("the registry does not answer", "systemctl kill --signal=STOP registry", "systemctl kill --signal=CONT registry").withFixture(fromRegistry)
	heavyPacketLoss = dropPackets("one packet of twenty is lost", "-s $PEERS -m statistic --mode random --probability 0.05", "-")
	lightPacketLoss = dropPackets("one packet of fifty is lost", "-s $PEERS -m statistic --mode random --probability 0.02", "-")
	dnsBlocked      = dropPackets("no DNS server answers", "-p udp --sport 53", "-p udp --dport 53")
)

// delayRule is the rule by which packets come to `inside delay`.
const delayRule = "PREROUTING -i eth0 -s $PEERS -j NFQUEUE --queue-bypass"

// dropPackets is a fault of packets that come to a machine and go from it, as iptables names them; "-"
// is for none. Both tables come before any rule of the node's own.
func dropPackets(name, inbound, outbound string) Fault {
	var inject, revert []string
	for where, which := range map[string]string{"raw %s PREROUTING -i eth0": inbound, "mangle %s POSTROUTING -o eth0": outbound} {
		if which != "-" {
			inject = append(inject, fmt.Sprintf("iptables -w -t "+where+" %s -j DROP", "-I", which))
			revert = append(revert, fmt.Sprintf("iptables -w -t "+where+" %s -j DROP", "-D", which))
		}
	}
	return shellFault(name, strings.Join(inject, "; "), strings.Join(revert, "; "))
}
