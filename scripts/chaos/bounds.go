package chaos

import (
	"fmt"
	"io"
	"math"
	"slices"
	"text/tabwriter"
	"time"
)

// Timed are the cases that the bounds are measured on. Their faults outlast the repair.
func Timed(profile string) []Case {
	lasts := 15 * time.Second
	if profile == "lan" {
		lasts = 8 * time.Second
	}
	return []Case{
		{"timed-kill", processKilled.Name, short, script(Step{0, Follower, processKilled, 0}, Step{time.Second, Follower, plainRun, time.Second}), nil},
		{"timed-leader", daemonKilled.Name, short, once(Leader, daemonKilled, 0), nil},
		{"timed-hang", containerPaused.Name, short, once(Other, containerPaused, 8*time.Second), nil},
		{"timed-machine", machineKilled.Name, long, once(Leader, machineKilled, lasts), nil},
		{"timed-partition", cutFromAll.Name, long, once(Leader, cutFromAll, lasts), nil},
	}
}

// bound is how long a repair may take with --profile lan.
type bound struct {
	of, what      string // the case, and from what to what
	unit          string
	median, worst float64 // 0 where it is only told
	read          func(Result) *float64
}

var bounds = []bound{
	{"timed-kill", "container killed → healthy again", "s", 0, 0, func(r Result) *float64 { return r.Again }},
	{"timed-kill", "the same, over a plain docker run", "×", 1.3, 2, overPlainRun},
	{"timed-hang", "container hangs → out of rotation", "s", 0, 0, func(r Result) *float64 { return r.Out }},
	{"timed-hang", "container hangs → all healthy", "s", 4, 6, func(r Result) *float64 { return r.Again }},
	{"timed-leader", "leader killed → new leader", "s", 0.7, 1.5, func(r Result) *float64 { return r.Leader }},
	{"timed-leader", "leader killed → polling again", "s", 1, 2, func(r Result) *float64 { return r.Polled }},
	{"timed-machine", "leader's machine lost → all healthy", "s", 3, 5, func(r Result) *float64 { return r.Again }},
	{"timed-partition", "partition healed → equal state", "s", 2, 5, func(r Result) *float64 { return r.Equal }},
}

func overPlainRun(r Result) *float64 {
	if r.Again == nil {
		return nil
	}
	plain := r.Strikes[len(r.Strikes)-1]
	return new(*r.Again * 1e6 / float64(plain.Done-plain.From))
}

// Bounds prints the median and the worst of each repair. A repair that was not seen takes for ever.
func Bounds(w io.Writer, profile string, results []Result) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "FROM → TO\tRUNS\tMEDIAN\tWORST\tBOUND")
	for _, b := range bounds {
		var all []float64
		for _, r := range results {
			if r.Case != b.of {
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
		fmt.Fprintf(t, "%s\t%d\t%.2f %s\t%.2f %s\t%s\n", b.what, n, median, b.unit, worst, b.unit, verdict)
	}
	return t.Flush()
}
