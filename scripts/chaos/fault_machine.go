package chaos

import (
	"fmt"
	"time"

	"orch/scripts/machines"
)

// Faults of the daemon and the machine.
var (
	daemonKilled = ending(timed("orchd is killed", "", "systemctl kill --signal=KILL --kill-whom=main orchd", ""))
	// As the package does it after an upgrade: the new process takes the connections over.
	daemonReplaced = shell("another orchd takes over", "systemctl reload orchd", "")
	daemonStopped  = losing(shell("orchd is stopped", "systemctl stop orchd", "systemctl start orchd"))
	machineKilled  = losing(Fault{Name: "the machine loses its power", strike: (*machines.Machine).Kill, mend: (*machines.Machine).Start})
	daemonUpgraded = shell("another build of orchd is installed", installTestBuild, "").in(testBuildAtHand)
	// The log of the test build is a few seconds long.
	leftBehind = losing(shell("orchd is stopped until the others have compacted their logs", "systemctl stop orchd",
		"systemctl start orchd; "+until(logged("Installed remote snapshot")))).in(testBuild)
	machineFrozen = losing(Fault{Name: "the machine is frozen", strike: (*machines.Machine).Freeze, mend: (*machines.Machine).Thaw})
)

// logged is a line that fails unless orchd has said something since it was started last.
func logged(pattern string) string {
	return "journalctl -q -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID orchd) | grep -qi '" + pattern + "'"
}

// Faults of a clock. All machines have the kernel's, so it is that of the test build.
var (
	clockJumps  = shell("the clock jumps 5 minutes ahead", setClock(5*time.Minute), setClock(0)).in(testBuild)
	clockFalls  = shell("the clock jumps 5 minutes back", setClock(-5*time.Minute), setClock(0)).in(testBuild)
	clockAhead  = clockOff("ahead", 5*time.Minute)
	clockBehind = clockOff("behind", -5*time.Minute)
)

func clockOff(word string, by time.Duration) Fault {
	return shell("orchd starts with a clock that is 5 minutes "+word, setClock(by)+"; systemctl reload orchd", setClock(0)).in(testBuild)
}

// setClock is a line that ends when the dates of orchd's answers are off by so much.
func setClock(by time.Duration) string {
	const date = `$(date +%s -d "$(curl -s -m 2 -o /dev/null -w '%header{date}' http://127.0.0.1:7483/-/healthy)")`
	return fmt.Sprintf("by=%.0f; printf %%d $by >%s; ", by.Seconds(), clockFile) + until("(( ("+date+" - EPOCHSECONDS - by) ** 2 < 9 ))")
}
