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
	// Lost: clients leave the machine alone until it is mended and serves again.
	Lost bool
	// Ends: it ends a container or more, with what is in flight there.
	Ends bool
	// Hangs: a container takes requests and answers none, until it is out of rotation.
	Hangs bool
	// Presses: it makes requests beside those of the clients. Overloads: more than can be answered.
	Presses, Overloads bool

	strike, mend deed
	needs        *setting // of the machines, from before the case until after it
	timed        bool     // its line notes when it begins and ends
	writes       bool     // to the ledger, once
}

// deed is something done to a machine.
type deed func(*machines.Machine, context.Context) error

// shell is a fault of lines that root types; without a mend it heals by itself.
func shell(name, strike, mend string) Fault {
	f := Fault{Name: name, strike: typed(strike)}
	if mend != "" {
		f.mend = typed(mend)
	}
	return f
}

// typed has root type lines, in which $SELF is the machine's node, $IP its address, $PEERS are the
// addresses of the other machines, with commas, and $NEXT and $LAST these in a circle.
func typed(line string) deed {
	return func(m *machines.Machine, ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, long)
		defer cancel()
		peers := slices.Sorted(slices.Values(m.Peers()))
		i, _ := slices.BinarySearch(peers, m.IP)
		_, err := m.Do(ctx, fmt.Sprintf("set -e; SELF=%s IP=%s PEERS=%s NEXT=%s LAST=%s\n%s",
			m.Instance, m.IP, strings.Join(peers, ","), peers[i%len(peers)], peers[(i+1)%len(peers)], line))
		return err
	}
}

// elsewhere has root type a line on another machine, in which $NODE is this one's node.
func elsewhere(line string) deed {
	return func(m *machines.Machine, ctx context.Context) error {
		return typed("NODE="+m.Instance+"; "+line)(m.Others()[0], ctx)
	}
}

// then is one deed after another.
func (first deed) then(next deed) deed {
	return func(m *machines.Machine, ctx context.Context) error {
		if err := first(m, ctx); err != nil {
			return err
		}
		return next(m, ctx)
	}
}

// until is a line that repeats another until that goes well, and fails after a minute.
func until(line string) string {
	return "SECONDS=0; until " + line + "; do [ $SECONDS -lt 60 ]; sleep 0.5; done"
}

// background begins a line whose command runs until `systemctl stop UNIT`, and ends by itself
// where nobody is left to say so.
func background(unit string) string {
	return "systemd-run --quiet --collect --property RuntimeMaxSec=2h --unit " + unit + " "
}

// stopwatch is where a timed fault notes its beginning and its end.
const stopwatch = "/run/stopwatch"

// felt is how long after its end a timed fault has surely taken hold.
const felt = 50 * time.Millisecond

// timed is a fault that repairs are measured from: neither the way into the machine counts, nor
// the line that takes aim. The way out waits, for it would take the processor from the repair.
func timed(name, aim, strike, mend string) Fault {
	f := shell(name, aim+"\nfrom=$EPOCHREALTIME; "+strike+"; echo $from $EPOCHREALTIME | tr -d . >"+stopwatch+"; sleep 1.5", mend)
	f.timed = true
	return f
}

// in has a fault need a setting.
func (f Fault) in(s *setting) Fault { f.needs = s; return f }

// losing marks a fault that clients feel, ending one that containers do not survive.
func losing(f Fault) Fault  { f.Lost, f.Ends = true, true; return f }
func ending(f Fault) Fault  { f.Ends = true; return f }
func hanging(f Fault) Fault { f.Hangs = true; return ending(f) }
