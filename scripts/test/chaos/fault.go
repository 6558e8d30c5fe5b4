package chaos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/scripts/test/machines"
)

// Fault describes how to inject a failure into a machine and how to revert it.
type Fault struct {
	Name string
	// MachineLost makes clients avoid the machine until the fault is reverted and it serves again.
	MachineLost bool
	// KillsContainers means that one or more containers are lost, with their in-flight requests.
	KillsContainers bool
	// Hangs means that a container accepts requests without responding until it is taken out of
	// rotation.
	Hangs bool
	// AddsLoad means that the fault sends extra requests. Overloads means that it sends more than
	// the service can handle.
	AddsLoad, Overloads bool
	// DropsRequests means that requests between machines may fail for as long as the fault lasts.
	DropsRequests bool
	// Impairs is the kind of impairment for which the fault may get a node named, if any.
	Impairs string

	inject, revert action
	fixtures       []*fixture // set up before the case and torn down after it
	timed          bool       // the command records its own start and end times
	recorded       bool       // the command leaves its output in outputFile
	writesLedger   bool       // writes to the ledger once
}

// action is an operation on a machine.
type action func(*machines.Machine, context.Context) error

// shellFault returns a fault that runs shell commands as root. An empty revert means that the
// system recovers on its own.
func shellFault(name, inject, revert string) Fault {
	f := Fault{Name: name, inject: shellAction(inject)}
	if revert != "" {
		f.revert = shellAction(revert)
	}
	return f
}

// shellAction runs a shell command as root. In the command, $SELF is the machine's node ID, $IP its
// address, $PEERS the comma-separated addresses of the other machines, and $NEXT and $LAST the next
// and previous machine in a ring.
func shellAction(command string) action {
	return func(m *machines.Machine, ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, longRecovery)
		defer cancel()
		peers := slices.Sorted(slices.Values(m.Peers()))
		i, _ := slices.BinarySearch(peers, m.IP)
		_, err := m.Exec(ctx, fmt.Sprintf("set -e; SELF=%s IP=%s PEERS=%s NEXT=%s LAST=%s\n%s",
			m.Instance, m.IP, strings.Join(peers, ","), peers[i%len(peers)], peers[(i+1)%len(peers)], command))
		return err
	}
}

// onOtherMachine runs a shell command as root on another machine, with $NODE set to this machine's
// node ID.
func onOtherMachine(command string) action {
	return func(m *machines.Machine, ctx context.Context) error {
		return shellAction("NODE="+m.Instance+"; "+command)(m.Others()[0], ctx)
	}
}

// then returns an action that runs a and, if that succeeds, next.
func (a action) then(next action) action {
	return func(m *machines.Machine, ctx context.Context) error {
		if err := a(m, ctx); err != nil {
			return err
		}
		return next(m, ctx)
	}
}

// retryCommand returns a shell command that retries command until it succeeds and fails after a
// minute.
func retryCommand(command string) string {
	return "SECONDS=0; until " + command + "; do [ $SECONDS -lt 60 ]; sleep 0.5; done"
}

// backgroundCommand returns a prefix that runs a command until `systemctl stop UNIT`. The unit has
// a time limit in case it is never stopped.
func backgroundCommand(unit string) string {
	return "systemd-run --quiet --collect --property RuntimeMaxSec=2h --unit " + unit + " "
}

// stopwatchFile is where a timed fault records its start and end times.
const stopwatchFile = "/run/stopwatch"

// effectDelay is how long after its command has finished a timed fault is sure to be in effect.
const effectDelay = 50 * time.Millisecond

// timedFault returns a fault that repair times are measured from. Its timestamps exclude entering
// the machine and running prepare. The command sleeps before it exits, because leaving the machine
// would take CPU time from the repair.
func timedFault(name, prepare, inject, revert string) Fault {
	f := shellFault(name, prepare+"\nfrom=$EPOCHREALTIME; "+inject+"; echo $from $EPOCHREALTIME | tr -d . >"+stopwatchFile+"; sleep 1.5", revert)
	f.timed = true
	return f
}

// The output of a recorded command ends with a line that has its exit code.
const (
	outputFile    = "/run/recorded"
	exitCodeLabel = "exit code "
)

// recordedCommand returns an operator's command whose output and exit code are left to a property.
func recordedCommand(name, command string) Fault {
	f := shellFault(name, "set +e; exec &>"+outputFile+"\n"+command+"\necho "+exitCodeLabel+"$?", "")
	f.recorded = true
	return f
}

// withFixture returns f with a further required fixture. Fixtures are set up in this order.
func (f Fault) withFixture(s *fixture) Fault {
	f.fixtures = append(slices.Clone(f.fixtures), s)
	return f
}

// losesMachine marks a fault that makes the machine unreachable for clients. killsContainers and
// hangsContainer mark faults that containers do not survive.
func losesMachine(f Fault) Fault    { f.MachineLost, f.KillsContainers = true, true; return f }
func killsContainers(f Fault) Fault { f.KillsContainers = true; return f }
func hangsContainer(f Fault) Fault  { f.Hangs = true; return killsContainers(f) }

// impairsEngine and impairsNetwork mark faults for which a node may be named.
func impairsEngine(f Fault) Fault  { f.Impairs = impairedEngine; return f }
func impairsNetwork(f Fault) Fault { f.Impairs = impairedNetwork; return f }

func dropsRequests(f Fault) Fault { f.DropsRequests = true; return f }
