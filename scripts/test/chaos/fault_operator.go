package chaos

import "orch/scripts/test/machines"

// Operator actions.
var (
	leadershipTransferred  = shellFault("leadership is transferred", "orchctl transfer || true", "")
	scaledUp               = shellFault("the service is scaled to nine", "orchctl scale "+serviceName+" 9", "")
	autoscalingResumed     = shellFault("the service returns to autoscaling", "orchctl scale "+serviceName+" auto", "")
	rolledOut              = shellFault("a new version is rolled out", applyCommand("--wait 0", `RELEASE: "1"`, `RELEASE: "$EPOCHSECONDS"`), "")
	initRepeated           = shellFault("orchctl init is run on a cluster member", "! orchctl init", "") // must be rejected
	serviceRestarted       = shellFault("every container is replaced", "orchctl restart --wait 0 "+serviceName, "")
	nodeDrained            = shellFault("the node is drained", "orchctl drain $SELF", "orchctl undrain $SELF")
	nodeDrainedPermanently = shellFault("the node is drained", "orchctl drain $SELF", "")
	// The revert does nothing, because machines from deploy/aws rejoin automatically.
	nodeLeft         = losesMachine(shellFault("the node leaves", "orchctl leave", "true"))
	nodeRemoved      = losesMachine(Fault{Name: "a healthy node is removed", inject: onOtherMachine("orchctl remove $NODE --force"), revert: shellAction("true")})
	machineDestroyed = losesMachine(Fault{Name: "the machine is lost with its data", inject: (*machines.Machine).Kill,
		revert: action((*machines.Machine).Start).then(shellAction(retryCommand("systemctl -q is-active docker") + "; " + wipeCommand + "; systemctl start orchd"))})
	clusterRecovered = shellFault("orchctl recover is run", retryCommand("orchctl recover --yes")+"; "+abandonActsElsewhere, "")
	snapshotSaved    = shellFault("a snapshot is saved",
		"rm -f /run/old.snap; orchctl snapshot save /run/old.snap; orchctl get "+serviceName+" -o yaml >/run/old.yaml", "")
	madeLeader   = shellFault("the node is made the leader", retryCommand("orchctl transfer $SELF"), "")
	scaledByLoad = shellFault("the load scales the service to five containers", "true", "").withFixture(autoscaling)
	imagePushed  = retriedCommand("an image is pushed",
		"head -c 30M /dev/urandom >/tmp/random; tar -C /tmp -c random | docker import - pushed:1 >/dev/null", "orchctl push pushed:1")
	caRotated       = retriedCommand("the CA is rotated", "", "orchctl ca rotate")
	commandFinished = shellFault("the command has succeeded", "timeout 90 tail --pid=$(cat /run/typing) -f /dev/null", "")
)

// retriedCommand retries an operator's command in the background until it succeeds, while the
// schedule continues.
func retriedCommand(name, before, command string) Fault {
	return shellFault(name, before+"\n(until "+command+"; do sleep 1; done) >/run/typed 2>&1 & echo $! >/run/typing", "")
}

// snapshotRestored restores the saved services, including the ledger.
var snapshotRestored = Fault{Name: "the snapshot is restored", writesLedger: true, inject: shellAction(
	"orchctl snapshot restore --yes /run/old.snap; orchctl get " + serviceName + " -o yaml | diff - /run/old.yaml")}

// tenNodesJoined adds ten nodes, which run as processes on extra addresses of the machine. On two cores,
// they may take minutes to replay a long log.
var tenNodesJoined = shellFault("ten nodes join at once", `orchctl token rotate -q | install -m 600 /dev/stdin /run/token
for n in $(seq 101 110); do
	ip address add ${IP%.*}.$n/24 dev eth0
	`+backgroundCommand("more$n")+`-p Type=notify -p User=nobody -p RuntimeDirectory=more$n orchd --node-id more$n --addr ${IP%.*}.$n \
		--profile $(grep -oP 'profile \K\w+' /etc/default/orchd) --engine process --process-image none:1=/bin/false --firewall off --registries off --socket-group '' \
		--data-dir /run/more$n/data --socket /run/more$n/sock --proxy-addr 127.0.0.$n:7080 --metrics-addr 127.0.0.$n:7483
done
seq 101 110 | xargs -P 10 -I N orchctl --addr /run/moreN/sock join $NEXT:7480 --token-file /run/token --timeout 220s`,
	`for n in $(seq 101 110); do
	orchctl --addr /run/more$n/sock leave && timeout 60 bash -c "while systemctl -q is-active more$n; do sleep 0.3; done" || failed=1
done
systemctl stop 'more1*'
for n in $(seq 101 110); do ip address del ${IP%.*}.$n/24 dev eth0; done
[ -z "$failed" ]`)

// scaledTo scales the service to n containers and waits until exactly n exist and are healthy.
func scaledTo(n string) Fault {
	const rows = "$(orchctl ps | grep -c '^" + serviceName + "/"
	return shellFault("the service is scaled to "+n,
		"orchctl scale "+serviceName+" "+n+"; "+retryCommand("[ "+rows+"') = "+n+" -a "+rows+"[0-9]*  *healthy ') = "+n+" ]"), "")
}

// minReplicas changes scale.min, and nothing that would replace a container.
func minReplicas(n string) Fault {
	return shellFault("scale.min is set to "+n,
		"orchctl get "+serviceName+" -o yaml | sed -E '/ min:/d; s/^( +)max:/\\1min: "+n+"\\n&/' | "+
			"orchctl apply --yes --wait 0 -f -", "")
}
