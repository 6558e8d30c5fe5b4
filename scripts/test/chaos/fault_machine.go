package chaos

import (
	"fmt"
	"time"

	"orch/scripts/test/machines"
)

// Faults of the daemon and the machine.
var (
	daemonKilled = killsContainers(timedFault("orchd is killed", "", "systemctl kill --signal=KILL --kill-whom=main orchd", ""))
	// This is what the package does after an upgrade: the new process takes over the connections.
	daemonReplaced = shellFault("a new orchd process takes over", "systemctl reload orchd", "")
	daemonStopped  = losesMachine(shellFault("orchd is stopped", "systemctl stop orchd", "systemctl start orchd"))
	machineKilled  = losesMachine(Fault{Name: "the machine loses power", inject: (*machines.Machine).Kill, revert: (*machines.Machine).Start})
	daemonUpgraded = shellFault("another build of orchd is installed", installTestBuild, "").withFixture(testBuildAvailable)
	// The test build keeps only a few seconds of log.
	logCompactedAway = losesMachine(shellFault("orchd is stopped until the others have compacted their logs", "systemctl stop orchd",
		"systemctl start orchd; "+retryCommand(logContains("Installed remote snapshot")))).withFixture(testBuild)
	machineFrozen = losesMachine(Fault{Name: "the machine is frozen", inject: (*machines.Machine).Freeze, revert: (*machines.Machine).Thaw})
)

// logContains returns a command that fails unless orchd has logged pattern since its last start.
func logContains(pattern string) string {
	return "journalctl -q -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID orchd) | grep -qi '" + pattern + "'"
}

// Clock faults. All machines share the kernel's clock, so these use the test build's adjustable
// clock.
var (
	clockJumpsForward = shellFault("the clock jumps 5 minutes ahead", setClock(5*time.Minute), setClock(0)).withFixture(testBuild)
	clockJumpsBack    = shellFault("the clock jumps 5 minutes back", setClock(-5*time.Minute), setClock(0)).withFixture(testBuild)
	clockAhead        = clockSkewFault("ahead", 5*time.Minute)
	clockBehind       = clockSkewFault("behind", -5*time.Minute)
)

func clockSkewFault(direction string, by time.Duration) Fault {
	return shellFault("orchd starts with a clock that is 5 minutes "+direction, setClock(by)+"; systemctl reload orchd",
		setClock(0)).withFixture(testBuild)
}

// setClock returns a command that sets the clock offset and waits until orchd's Date header
// reflects it.
func setClock(by time.Duration) string {
	const date = `$(date +%s -d "$(curl -s -m 2 -o /dev/null -w '%header{date}' http://127.0.0.1:7483/-/healthy)")`
	return fmt.Sprintf("by=%.0f; printf %%d $by >%s; ", by.Seconds(), clockFile) + retryCommand("(( ("+date+" - EPOCHSECONDS - by) ** 2 < 9 ))")
}
