// Package chaos injects production-like faults into the three machines of a lab under load and
// verifies that orch's guarantees hold.
//
// A Case describes the faults and the properties to check, and a seed determines its schedule. Run
// executes the schedule while clients send requests, operators update a service and watchers sample
// every node, and returns all observations as a Record. Verify and Measure depend only on the
// record. The package touches only the machines of its lab and reverts its faults even if ctx is
// canceled.
//
// Packets are dropped with iptables and delayed in a netfilter queue. A full disk is a small file
// system, and a slow or read-only one is strace --inject. Wrong clocks and frequent snapshots need
// the test build (testbuild.go). A case whose fault cannot be injected or reverted is "not
// evaluated" and fails the run, which ends if the machines have not recovered before a case.
package chaos

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Case is one failure scenario.
type Case struct {
	Name        string
	Description string
	// RecoveryLimit is how long the cluster may take to become healthy after the last fault is
	// reverted, on two cores that are also doing other work.
	RecoveryLimit   time.Duration
	steps           func(*rand.Rand) []Step
	extraProperties []property
}

// ExtraProperties lists the properties that this case checks in addition to the common ones.
func (c Case) ExtraProperties() string {
	var names []string
	for _, p := range c.extraProperties {
		names = append(names, p.name)
	}
	return strings.Join(names, "; ")
}

// Step schedules one fault.
type Step struct {
	At    time.Duration // since the load started
	On    Target
	Fault Fault
	For   time.Duration // time until the fault is reverted; ignored for faults that need no revert
}

// Target selects the machines that a step affects. It is resolved when the step runs.
type Target int

// The targets. Follower and OtherFollower are the same machines in all steps of a case.
const (
	Leader Target = iota
	Follower
	OtherFollower
	AllMachines
	InitialLeader // the leader at the start of the case
	redisMachine  // see redisShop
)

func (t Target) String() string {
	return [...]string{
		"the leader", "a follower", "the other follower", "every machine", "the initial leader", "the machine of Redis",
	}[t]
}

// Steps returns the schedule for a seed, sorted by time.
func (c Case) Steps(seed uint64) []Step {
	steps := c.steps(rand.New(rand.NewPCG(seed, 0)))
	slices.SortStableFunc(steps, func(a, b Step) int { return cmp.Compare(a.At, b.At) })
	return steps
}

// CaseByName returns the named case. The error lists all valid names.
func CaseByName(name string) (Case, error) {
	all := append(Cases(), starvationCase("starved-for-an-hour", "an hour", time.Hour))
	if i := slices.IndexFunc(all, func(c Case) bool { return strings.EqualFold(c.Name, strings.TrimSpace(name)) }); i >= 0 {
		return all[i], nil
	}
	var names []string
	for _, c := range all {
		names = append(names, c.Name)
	}
	return Case{}, fmt.Errorf("unknown case %q; expected one of %s", name, strings.Join(names, ", "))
}

// firstFaultDelay returns a random time for the first fault, so that it does not always hit the
// same phase of a health check, lease or heartbeat.
func firstFaultDelay(r *rand.Rand) time.Duration {
	return 3*time.Second + time.Duration(r.Int64N(int64(2*time.Second)))
}

// singleFault returns a schedule with one fault.
func singleFault(on Target, f Fault, duration time.Duration) func(*rand.Rand) []Step {
	return func(r *rand.Rand) []Step { return []Step{{At: firstFaultDelay(r), On: on, Fault: f, For: duration}} }
}

// repeatedFault returns a schedule that injects a fault n times.
func repeatedFault(n int, every time.Duration, on Target, f Fault, duration time.Duration) func(*rand.Rand) []Step {
	return func(r *rand.Rand) (steps []Step) {
		first := firstFaultDelay(r)
		for i := range n {
			steps = append(steps, Step{At: first + time.Duration(i)*every, On: on, Fault: f, For: duration})
		}
		return steps
	}
}

// duringChange returns a schedule in which an operator makes a change and faults follow shortly
// after.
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

// sequence returns a schedule whose step times are relative to the first fault.
func sequence(steps ...Step) func(*rand.Rand) []Step {
	return func(r *rand.Rand) []Step {
		first, all := firstFaultDelay(r), slices.Clone(steps)
		for i := range all {
			all[i].At += first
		}
		return all
	}
}

// onEachMachine returns a schedule that injects each fault into each machine in turn, with an
// equally long pause after each.
func onEachMachine(duration time.Duration, faults ...Fault) func(*rand.Rand) []Step {
	var steps []Step
	for _, on := range []Target{Follower, OtherFollower, InitialLeader} {
		for _, f := range faults {
			steps = append(steps, Step{2 * duration * time.Duration(len(steps)), on, f, duration})
		}
	}
	return sequence(steps...)
}

// duringAutoscaling returns a schedule that injects faults while the service is autoscaled. It
// lasts until the autoscaling window has moved past them.
func duringAutoscaling(steps ...Step) func(*rand.Rand) []Step {
	return sequence(append(steps, Step{At: 50 * time.Second, On: OtherFollower, Fault: scaledByLoad})...)
}
