package chaos

import "orch/scripts/machines"

// What operators do.
var (
	moved       = shell("leadership is moved", "orchctl transfer || true", "")
	scaledUp    = shell("nine containers are asked for", "orchctl scale "+service+" 9", "")
	scaledOwn   = shell("the number is left to the cluster", "orchctl scale "+service+" auto", "")
	rolledOut   = shell("a new version is rolled out", apply("", `RELEASE: "1"`, `RELEASE: "$EPOCHSECONDS"`), "")
	madeAgain   = shell("orchctl init is typed on a node of the cluster", "! orchctl init", "") // which it refuses
	restarted   = shell("every container is replaced", "orchctl restart "+service, "")
	drained     = shell("the node is drained", "orchctl drain $SELF", "orchctl undrain $SELF")
	drainedOnly = shell("the node is drained", "orchctl drain $SELF", "")
	// The machines of deploy/aws join again by themselves.
	departed    = losing(shell("the node leaves", "orchctl leave", "true"))
	removed     = losing(Fault{Name: "a node that is well is removed", strike: elsewhere("orchctl remove $NODE --force"), mend: typed("true")})
	lostForGood = losing(Fault{Name: "the machine is lost with its data", strike: (*machines.Machine).Kill,
		mend: deed((*machines.Machine).Start).then(typed(until("systemctl -q is-active docker") + "; " + wipe + "; systemctl start orchd"))})
	recovered    = shell("orchctl recover is typed", until("orchctl recover --yes"), "")
	saved        = shell("a snapshot is saved", "rm -f /run/old.snap; orchctl snapshot save /run/old.snap; orchctl get "+service+" -o yaml >/run/old.yaml", "")
	leads        = shell("the node is made the leader", until("orchctl transfer $SELF"), "")
	scaledByLoad = shell("the requests call for five containers", "true", "").in(scaling)
	pushed       = typing("an image is pushed", "head -c 30M /dev/urandom >/tmp/random; tar -C /tmp -c random | docker import - pushed:1 >/dev/null", "orchctl push pushed:1")
	renewed      = typing("the CA is replaced", "", "orchctl ca rotate")
	wellTyped    = shell("the command has ended well", "timeout 90 tail --pid=$(cat /run/typing) -f /dev/null", "")
)

// typing has an operator type a command until it goes well, while the schedule goes on.
func typing(name, before, line string) Fault {
	return shell(name, before+"\n(until "+line+"; do sleep 1; done) >/run/typed 2>&1 & echo $! >/run/typing", "")
}

// restored puts back the services that were saved, the ledger among them.
var restored = Fault{Name: "the snapshot is restored", writes: true, strike: typed(
	"orchctl snapshot restore --yes /run/old.snap; orchctl get " + service + " -o yaml | diff - /run/old.yaml")}

// crowded has ten more nodes, which are processes on addresses that the machine takes for them.
var crowded = shell("ten nodes join at once", `orchctl token rotate -q | install -m 600 /dev/stdin /run/token
for n in $(seq 101 110); do
	ip address add ${IP%.*}.$n/24 dev eth0
	`+background("more$n")+`-p Type=notify -p User=nobody -p RuntimeDirectory=more$n orchd --node-id more$n --addr ${IP%.*}.$n \
		--profile $(grep -oP 'profile \K\w+' /etc/default/orchd) --engine process --process-image none:1=/bin/false --firewall off --registries off --socket-group '' \
		--data-dir /run/more$n/data --socket /run/more$n/sock --proxy-addr 127.0.0.$n:7080 --metrics-addr 127.0.0.$n:7483
done
seq 101 110 | xargs -P 10 -I N orchctl --addr /run/moreN/sock join $NEXT:7480 --token-file /run/token`,
	`for n in $(seq 101 110); do
	orchctl --addr /run/more$n/sock leave && timeout 60 bash -c "while systemctl -q is-active more$n; do sleep 0.3; done" || failed=1
done
systemctl stop 'more1*'
for n in $(seq 101 110); do ip address del ${IP%.*}.$n/24 dev eth0; done
[ -z "$failed" ]`)

// scaledTo asks for a number of containers, and waits until there are so many and all are healthy.
func scaledTo(n string) Fault {
	const rows = "$(orchctl ps | grep -c '^" + service + "/"
	return shell("the number of containers becomes "+n, "orchctl scale "+service+" "+n+"; "+until("[ "+rows+"') = "+n+" -a "+rows+".* True ') = "+n+" ]"), "")
}

// atLeast changes scale.min, and nothing that would replace a container.
func atLeast(n string) Fault {
	return shell("scale.min becomes "+n, "orchctl get "+service+" -o yaml | sed -E '/ min:/d; s/^( +)max:/\\1min: "+n+"\\n&/' | orchctl apply --yes -f -", "")
}
