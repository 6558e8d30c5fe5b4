package chaos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/scripts/machines"
)

// Fault is what is done to a machine, and how that is undone.
type Fault struct {
	Name string
	// MachineLost: clients leave the machine alone until it is mended and serves again.
	MachineLost bool
	// KillsContainers: it ends a container or more, with what is in flight there.
	KillsContainers bool
	// Hangs: a container takes requests and answers none, until it is out of rotation.
	Hangs bool
	// AddsLoad: it makes requests beside those of the clients. Overloads: more than can be answered.
	AddsLoad, Overloads bool

	inject, revert action
	fixture        *fixture // of the machines, from before the case until after it
	timed          bool     // its line notes when it begins and ends
	writesLedger   bool     // to the ledger, once
}

// action is something done to a machine.
type action func(*machines.Machine, context.Context) error

// shellFault is a fault of lines that root types; without a mend it heals by itself.
func shellFault(name, inject, revert string) Fault {
	f := Fault{Name: name, inject: shellAction(inject)}
	if revert != "" {
		f.revert = shellAction(revert)
	}
	return f
}

// shellAction has root type lines, in which $SELF is the machine's node, $IP its address, $PEERS are the
// addresses of the other machines, with commas, and $NEXT and $LAST these in a circle.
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

// onOtherMachine has root type a line on another machine, in which $NODE is this one's node.
func onOtherMachine(command string) action {
	return func(m *machines.Machine, ctx context.Context) error {
		return shellAction("NODE="+m.Instance+"; "+command)(m.Others()[0], ctx)
	}
}

// then is one deed after another.
func (first action) then(next action) action {
	return func(m *machines.Machine, ctx context.Context) error {
		if err := first(m, ctx); err != nil {
			return err
		}
		return next(m, ctx)
	}
}

// retryCommand is a line that repeats another until that goes well, and fails after a minute.
func retryCommand(command string) string {
	return "SECONDS=0; until " + command + "; do [ $SECONDS -lt 60 ]; sleep 0.5; done"
}

// backgroundCommand begins a line whose command runs until `systemctl stop UNIT`, and ends by itself
// where nobody is left to say so.
func backgroundCommand(unit string) string {
	return "systemd-run --quiet --collect --property RuntimeMaxSec=2h --unit " + unit + " "
}

// stopwatchFile is where a timed fault notes its beginning and its end.
const stopwatchFile = "/run/stopwatch"

// effectDelay is how long after its end a timed fault has surely taken hold.
const effectDelay = 50 * time.Millisecond

// timedFault is a fault that repairs are measured from: neither the way into the machine counts, nor
// the line that takes aim. The way out waits, for it would take the processor from the repair.
func timedFault(name, prepare, inject, revert string) Fault {
	f := shellFault(name, prepare+"\nfrom=$EPOCHREALTIME; "+inject+"; echo $from $EPOCHREALTIME | tr -d . >"+stopwatchFile+"; sleep 1.5", revert)
	f.timed = true
	return f
}

// withFixture has a fault need a setting.
func (f Fault) withFixture(s *fixture) Fault { f.fixture = s; return f }

// losesMachine marks a fault that clients feel, ending one that containers do not survive.
func losesMachine(f Fault) Fault    { f.MachineLost, f.KillsContainers = true, true; return f }
func killsContainers(f Fault) Fault { f.KillsContainers = true; return f }
func hangsContainer(f Fault) Fault  { f.Hangs = true; return killsContainers(f) }
