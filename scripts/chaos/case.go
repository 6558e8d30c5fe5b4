// Package chaos breaks the three machines of a lab in the ways that production does, under load,
// and proves that what the product promises has held.
//
// A Case says what is broken and what must hold; a seed makes its schedule, the same one each
// time. Run carries it out while clients make requests, operators change a service and eyes watch
// every node, and gathers that as a Record. Verify and Measure are functions of the record alone.
// It touches nothing but the machines of its lab, and mends what it has broken, also when ctx ends.
package chaos

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Case is one way in which things go wrong.
type Case struct {
	Name        string
	Description string
	// RecoveryLimit is how long it may take from the last mend until all is as it should be, beside other
	// work on two cores.
	RecoveryLimit   time.Duration
	steps           func(*rand.Rand) []Step
	extraProperties []property
}

// ExtraProperties is what must hold in this case and not in all.
func (c Case) ExtraProperties() string {
	var names []string
	for _, p := range c.extraProperties {
		names = append(names, p.name)
	}
	return strings.Join(names, "; ")
}

// Step is a fault at a time.
type Step struct {
	At    time.Duration // from the beginning of the load
	On    Target
	Fault Fault
	For   time.Duration // until it is mended; where it heals by itself nothing is done then
}

// Target says whom a step hits. It is looked up when the step comes.
type Target int

// The targets. A follower is the same one for all steps of a case.
const (
	Leader Target = iota
	Follower
	OtherFollower // the other follower
	AllMachines
	InitialLeader // the machine that led when the case began
)

func (t Target) String() string {
	return [...]string{"the leader", "a follower", "the other follower", "every machine", "the first leader"}[t]
}

// Steps are the schedule of a seed, in order.
func (c Case) Steps(seed uint64) []Step {
	steps := c.steps(rand.New(rand.NewPCG(seed, 0)))
	slices.SortStableFunc(steps, func(a, b Step) int { return cmp.Compare(a.At, b.At) })
	return steps
}

// CaseByName finds a case; an error names all there are.
func CaseByName(name string) (Case, error) {
	all := append(Cases(), starvationCase("starved-for-an-hour", "an hour", time.Hour))
	if i := slices.IndexFunc(all, func(c Case) bool { return strings.EqualFold(c.Name, strings.TrimSpace(name)) }); i >= 0 {
		return all[i], nil
	}
	var names []string
	for _, c := range all {
		names = append(names, c.Name)
	}
	return Case{}, fmt.Errorf("no case is called %q; there are %s", name, strings.Join(names, ", "))
}

// firstFaultDelay is when the first fault comes: not always at the same point of a poll, a lease or a heartbeat.
func firstFaultDelay(r *rand.Rand) time.Duration {
	return 3*time.Second + time.Duration(r.Int64N(int64(2*time.Second)))
}

// singleFault is the schedule of one fault.
func singleFault(on Target, f Fault, duration time.Duration) func(*rand.Rand) []Step {
	return func(r *rand.Rand) []Step { return []Step{{At: firstFaultDelay(r), On: on, Fault: f, For: duration}} }
}

// repeatedFault is the schedule of a fault that comes n times.
func repeatedFault(n int, every time.Duration, on Target, f Fault, duration time.Duration) func(*rand.Rand) []Step {
	return func(r *rand.Rand) (steps []Step) {
		first := firstFaultDelay(r)
		for i := range n {
			steps = append(steps, Step{At: first + time.Duration(i)*every, On: on, Fault: f, For: duration})
		}
		return steps
	}
}

// duringChange is a schedule of a change that an operator makes, and a fault a moment later.
func duringChange(change Fault, then ...Step) func(*rand.Rand) []Step {
	return func(r *rand.Rand) []Step {
		first := firstFaultDelay(r)
		steps := []Step{{At: first, On: OtherFollower, Fault: change}}
		for _, s := range then {
			s.At += first + time.Duration(r.Int64N(int64(time.Second)))
			steps = append(steps, s)
		}
		return steps
	}
}

// sequence is a schedule of steps whose times count from the first.
func sequence(steps ...Step) func(*rand.Rand) []Step {
	return func(r *rand.Rand) []Step {
		first, all := firstFaultDelay(r), slices.Clone(steps)
		for i := range all {
			all[i].At += first
		}
		return all
	}
}

// onEachMachine is a schedule in which each machine has each fault, with as long a rest after it.
func onEachMachine(duration time.Duration, faults ...Fault) func(*rand.Rand) []Step {
	var steps []Step
	for _, on := range []Target{Follower, OtherFollower, InitialLeader} {
		for _, f := range faults {
			steps = append(steps, Step{2 * duration * time.Duration(len(steps)), on, f, duration})
		}
	}
	return sequence(steps...)
}

// duringAutoscaling is a schedule of faults while the requests decide the number of containers. It lasts
// until the window has passed over them.
func duringAutoscaling(steps ...Step) func(*rand.Rand) []Step {
	return sequence(append(steps, Step{At: 50 * time.Second, On: OtherFollower, Fault: scaledByLoad})...)
}
