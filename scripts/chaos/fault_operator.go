package chaos

import "orch/scripts/machines"

// What operators do.
var (
	leadershipTransferred = shellFault("leadership is moved", "orchctl transfer || true", "")
	scaledUp              = shellFault("nine containers are asked for", "orchctl scale "+serviceName+" 9", "")
	autoscalingResumed    = shellFault("the number is left to the cluster", "orchctl scale "+serviceName+" auto", "")
	rolledOut             = shellFault("a new version is rolled out", applyCommand("", `RELEASE: "1"`, `RELEASE: "$EPOCHSECONDS"`), "")
	initRepeated          = shellFault("orchctl init is typed on a node of the cluster", "! orchctl init", "") // which it refuses
	serviceRestarted      = shellFault("every container is replaced", "orchctl restart "+serviceName, "")
	nodeDrained           = shellFault("the node is drained", "orchctl drain $SELF", "orchctl undrain $SELF")
	nodeDrainedForGood    = shellFault("the node is drained", "orchctl drain $SELF", "")
	// The machines of deploy/aws join again by themselves.
	nodeLeft         = losesMachine(shellFault("the node leaves", "orchctl leave", "true"))
	nodeRemoved      = losesMachine(Fault{Name: "a node that is well is removed", inject: onOtherMachine("orchctl remove $NODE --force"), revert: shellAction("true")})
	machineDestroyed = losesMachine(Fault{Name: "the machine is lost with its data", inject: (*machines.Machine).Kill,
		revert: action((*machines.Machine).Start).then(shellAction(retryCommand("systemctl -q is-active docker") + "; " + wipeCommand + "; systemctl start orchd"))})
	clusterRecovered = shellFault("orchctl recover is typed", retryCommand("orchctl recover --yes"), "")
	snapshotSaved    = shellFault("a snapshot is saved", "rm -f /run/old.snap; orchctl snapshot save /run/old.snap; orchctl get "+serviceName+" -o yaml >/run/old.yaml", "")
	madeLeader       = shellFault("the node is made the leader", retryCommand("orchctl transfer $SELF"), "")
	scaledByLoad     = shellFault("the requests call for five containers", "true", "").withFixture(autoscaling)
	imagePushed      = retriedCommand("an image is pushed", "head -c 30M /dev/urandom >/tmp/random; tar -C /tmp -c random | docker import - pushed:1 >/dev/null", "orchctl push pushed:1")
	caRotated        = retriedCommand("the CA is replaced", "", "orchctl ca rotate")
	commandFinished  = shellFault("the command has ended well", "timeout 90 tail --pid=$(cat /run/typing) -f /dev/null", "")
)

// retriedCommand has an operator type a command until it goes well, while the schedule goes on.
func retriedCommand(name, before, command string) Fault {
	return shellFault(name, before+"\n(until "+command+"; do sleep 1; done) >/run/typed 2>&1 & echo $! >/run/typing", "")
}

// snapshotRestored puts back the services that were saved, the ledger among them.
var snapshotRestored = Fault{Name: "the snapshot is restored", writesLedger: true, inject: shellAction(
	"orchctl snapshot restore --yes /run/old.snap; orchctl get " + serviceName + " -o yaml | diff - /run/old.yaml")}

// tenNodesJoined has ten more nodes, which are processes on addresses that the machine takes for them.
var tenNodesJoined = shellFault("ten nodes join at once", `orchctl token rotate -q | install -m 600 /dev/stdin /run/token
for n in $(seq 101 110); do
	ip address add ${IP%.*}.$n/24 dev eth0
	`+backgroundCommand("more$n")+`-p Type=notify -p User=nobody -p RuntimeDirectory=more$n orchd --node-id more$n --addr ${IP%.*}.$n \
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
	const rows = "$(orchctl ps | grep -c '^" + serviceName + "/"
	return shellFault("the number of containers becomes "+n, "orchctl scale "+serviceName+" "+n+"; "+retryCommand("[ "+rows+"') = "+n+" -a "+rows+".* True ') = "+n+" ]"), "")
}

// minReplicas changes scale.min, and nothing that would replace a container.
func minReplicas(n string) Fault {
	return shellFault("scale.min becomes "+n, "orchctl get "+serviceName+" -o yaml | sed -E '/ min:/d; s/^( +)max:/\\1min: "+n+"\\n&/' | orchctl apply --yes -f -", "")
}
