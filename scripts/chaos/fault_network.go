package chaos

import (
	"fmt"
	"strings"

	"orch/scripts/machines"
)

// Faults of the network. Clients reach a machine that is cut off from the others alone.
var (
	cutOff      = losing(Fault{Name: "the machine is cut off", strike: (*machines.Machine).Cut, mend: (*machines.Machine).Mend})
	cutFromAll  = ending(dropped("the machine is cut off from the others", "-s $PEERS", "-d $PEERS"))
	deaf        = ending(dropped("the machine receives nothing from the others", "-s $PEERS", "-"))
	mute        = ending(dropped("the others receive nothing from the machine", "-", "-d $PEERS"))
	withoutRaft = dropped("Raft is cut off", "-p tcp -m multiport --ports 7481", "-p tcp -m multiport --ports 7481")
	withoutTalk = shell("gossip is cut off",
		"for p in tcp udp; do iptables -w -t raw -I PREROUTING -i eth0 -p $p -m multiport --ports 7482 -j DROP; iptables -w -t mangle -I POSTROUTING -o eth0 -p $p -m multiport --ports 7482 -j DROP; done",
		"for p in tcp udp; do iptables -w -t raw -D PREROUTING -i eth0 -p $p -m multiport --ports 7482 -j DROP; iptables -w -t mangle -D POSTROUTING -o eth0 -p $p -m multiport --ports 7482 -j DROP; done")
	linkCut           = ending(dropped("the link to one other machine is cut", "-s $NEXT", "-d $NEXT"))
	deafToNext        = ending(dropped("nothing comes from the next machine", "-s $NEXT", "-"))
	deafToLast        = ending(dropped("nothing comes from the machine before", "-s $LAST", "-"))
	withoutContainers = ending(dropped("the containers of the other machines are cut off", "-", "-d $PEERS -p tcp --dport 8000:8999"))
	// Not every kernel has netem. The last ping shows that packets do wait.
	delayed = shell("each packet takes 100 ms ± 50 ms",
		"rm -f /run/delay; "+background("delay")+"-p StandardOutput=file:/run/delay chaostool delay 100ms 50ms; "+until("grep -qs ready /run/delay")+
			"; iptables -w -t raw -I "+queued+"; "+until("ping -U -c 1 $NEXT | grep -Eq 'time=([5-9][0-9]|[0-9]{3})'"),
		"iptables -w -t raw -D "+queued+"; systemctl stop delay")
	registryDead = shell("the registry does not answer", "systemctl kill --signal=STOP registry", "systemctl kill --signal=CONT registry").in(fromRegistry)
	lossy        = dropped("one packet of twenty is lost", "-s $PEERS -m statistic --mode random --probability 0.05", "-")
	leaky        = dropped("one packet of fifty is lost", "-s $PEERS -m statistic --mode random --probability 0.02", "-")
	noNames      = dropped("no DNS server answers", "-p udp --sport 53", "-p udp --dport 53")
)

// queued is the rule by which packets come to `inside delay`.
const queued = "PREROUTING -i eth0 -s $PEERS -j NFQUEUE --queue-bypass"

// dropped is a fault of packets that come to a machine and go from it, as iptables names them; "-"
// is for none. Both tables come before any rule of the node's own.
func dropped(name, comes, goes string) Fault {
	var strike, mend []string
	for where, which := range map[string]string{"raw %s PREROUTING -i eth0": comes, "mangle %s POSTROUTING -o eth0": goes} {
		if which != "-" {
			strike = append(strike, fmt.Sprintf("iptables -w -t "+where+" %s -j DROP", "-I", which))
			mend = append(mend, fmt.Sprintf("iptables -w -t "+where+" %s -j DROP", "-D", which))
		}
	}
	return shell(name, strings.Join(strike, "; "), strings.Join(mend, "; "))
}
