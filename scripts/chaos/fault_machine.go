package chaos

import (
	"fmt"
	"time"

	"orch/scripts/machines"
)

// Faults of the daemon and the machine.
var (
	daemonKilled = killsContainers(timedFault("orchd is killed", "", "systemctl kill --signal=KILL --kill-whom=main orchd", ""))
	// As the package does it after an upgrade: the new process takes the connections over.
	daemonReplaced = shellFault("another orchd takes over", "systemctl reload orchd", "")
	daemonStopped  = losesMachine(shellFault("orchd is stopped", "systemctl stop orchd", "systemctl start orchd"))
	machineKilled  = losesMachine(Fault{Name: "the machine loses its power", inject: (*machines.Machine).Kill, revert: (*machines.Machine).Start})
	daemonUpgraded = shellFault("another build of orchd is installed", installTestBuild, "").withFixture(testBuildAvailable)
	// The log of the test build is a few seconds long.
	logCompactedAway = losesMachine(shellFault("orchd is stopped until the others have compacted their logs", "systemctl stop orchd",
		"systemctl start orchd; "+retryCommand(logContains("Installed remote snapshot")))).withFixture(testBuild)
	machineFrozen = losesMachine(Fault{Name: "the machine is frozen", inject: (*machines.Machine).Freeze, revert: (*machines.Machine).Thaw})
)

// logContains is a line that fails unless orchd has said something since it was started last.
func logContains(pattern string) string {
	return "journalctl -q -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID orchd) | grep -qi '" + pattern + "'"
}

// Faults of a clock. All machines have the kernel's, so it is that of the test build.
var (
	clockJumpsForward = shellFault("the clock jumps 5 minutes ahead", setClock(5*time.Minute), setClock(0)).withFixture(testBuild)
	clockJumpsBack    = shellFault("the clock jumps 5 minutes back", setClock(-5*time.Minute), setClock(0)).withFixture(testBuild)
	clockAhead        = clockSkewFault("ahead", 5*time.Minute)
	clockBehind       = clockSkewFault("behind", -5*time.Minute)
)

func clockSkewFault(direction string, by time.Duration) Fault {
	return shellFault("orchd starts with a clock that is 5 minutes "+direction, setClock(by)+"; systemctl reload orchd", setClock(0)).withFixture(testBuild)
}

// setClock is a line that ends when the dates of orchd's answers are off by so much.
func setClock(by time.Duration) string {
	const date = `$(date +%s -d "$(curl -s -m 2 -o /dev/null -w '%header{date}' http://127.0.0.1:7483/-/healthy)")`
	return fmt.Sprintf("by=%.0f; printf %%d $by >%s; ", by.Seconds(), clockFile) + retryCommand("(( ("+date+" - EPOCHSECONDS - by) ** 2 < 9 ))")
}
