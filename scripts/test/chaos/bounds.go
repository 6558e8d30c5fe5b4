package chaos

import (
	"fmt"
	"io"
	"math"
	"slices"
	"text/tabwriter"
	"time"
)

// TimedCases returns the cases that measure repair times. Their faults last longer than the repair.
func TimedCases(profile string) []Case {
	duration := 15 * time.Second
	if profile == "lan" {
		duration = 8 * time.Second
	}
	return []Case{
		{"timed-kill", processKilled.Name, shortRecovery,
			sequence(Step{0, Follower, processKilled, 0}, Step{time.Second, Follower, plainDockerRun, time.Second}), nil},
		{"timed-leader", daemonKilled.Name, shortRecovery, singleFault(Leader, daemonKilled, 0), nil},
		{"timed-hang", containerPaused.Name, shortRecovery, singleFault(OtherFollower, containerPaused, 8*time.Second), nil},
		{"timed-machine", machineKilled.Name, longRecovery, singleFault(Leader, machineKilled, duration), nil},
		{"timed-partition", partitioned.Name, longRecovery, singleFault(Leader, partitioned, duration), nil},
	}
}

// repairBound is the limit for one repair time with --profile lan.
type repairBound struct {
	caseName, description string // the case, and the interval that is measured
	unit                  string
	median, worst         float64 // 0 if the time is only reported
	read                  func(Result) *float64
}

var repairBounds = []repairBound{
	{"timed-kill", "container killed → healthy again", "s", 0, 0, func(r Result) *float64 { return r.HealthyAgain }},
	{"timed-kill", "the same, relative to a plain docker run", "×", 1.3, 2, ratioToDockerRun},
	{"timed-hang", "container hangs → out of rotation", "s", 0, 0, func(r Result) *float64 { return r.OutOfRotation }},
	{"timed-hang", "container hangs → all healthy", "s", 4, 6, func(r Result) *float64 { return r.HealthyAgain }},
	{"timed-leader", "leader killed → new leader", "s", 0.7, 1.5, func(r Result) *float64 { return r.NewLeader }},
	{"timed-leader", "leader killed → polling again", "s", 1, 2, func(r Result) *float64 { return r.Polled }},
	{"timed-machine", "leader's machine lost → all healthy", "s", 3, 5, func(r Result) *float64 { return r.HealthyAgain }},
	{"timed-partition", "partition healed → equal state", "s", 2, 5, func(r Result) *float64 { return r.CaughtUp }},
}

func ratioToDockerRun(r Result) *float64 {
	if r.HealthyAgain == nil {
		return nil
	}
	plain := r.Injections[len(r.Injections)-1]
	return new(*r.HealthyAgain * 1e6 / float64(plain.Done-plain.From))
}

// PrintBounds prints the median and worst time of each repair. A repair that was not observed
// counts as infinite.
func PrintBounds(w io.Writer, profile string, results []Result) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "FROM → TO\tRUNS\tMEDIAN\tWORST\tBOUND")
	for _, b := range repairBounds {
		var all []float64
		for _, r := range results {
			if r.Case != b.caseName {
				continue
			}
			took := math.Inf(1)
			if seen := b.read(r); seen != nil {
				took = *seen
			}
			all = append(all, took)
		}
		n := len(all)
		if n == 0 {
			continue
		}
		slices.Sort(all)
		median, worst, verdict := (all[(n-1)/2]+all[n/2])/2, all[n-1], "-"
		if profile == "lan" && b.worst > 0 {
			verdict = fmt.Sprintf("%g / %g", b.median, b.worst)
			if median > b.median || worst > b.worst {
				verdict += ", MISSED"
			}
		}
		fmt.Fprintf(t, "%s\t%d\t%.2f %s\t%.2f %s\t%s\n", b.description, n, median, b.unit, worst, b.unit, verdict)
	}
	return t.Flush()
}
