package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/coverage"
	"text/tabwriter"
	"time"

	"orch/agent/control"
	"orch/fsm"
)

// passCost is the cost of one pass.
type passCost struct {
	time  time.Duration // CPU time
	bytes uint64        // allocated
}

// worstCost is the highest cost of a pass and the scenario that caused it.
type worstCost struct {
	passCost
	scenario string
}

// serviceSizes are the numbers of rows per service to try, because many small services and a few
// large ones have different costs.
var serviceSizes = []int{1, maxRowsPerService}

// printPasses prints the cost of each pass in its worst scenario.
func printPasses(out io.Writer, nodes, maxSize int) error {
	var sizes []int
	for n := 10; n < maxSize; n *= 10 {
		sizes = append(sizes, n)
	}
	sizes = append(sizes, maxSize)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "%d NODES\t", nodes)
	for _, n := range sizes {
		fmt.Fprintf(w, "%d ROWS\t\t", n)
	}
	fmt.Fprintln(w, "WORST")
	costs := make([]map[string]worstCost, len(sizes))
	var loops []string
	for i, n := range sizes {
		costs[i] = map[string]worstCost{}
		err := forEachPass(nodes, n, func(sc scenario, rows int, p control.Pass) error {
			if i == 0 && costs[i][p.Loop].scenario == "" {
				loops = append(loops, p.Loop)
			}
			if c := measurePass(p); c.time > costs[i][p.Loop].time {
				costs[i][p.Loop] = worstCost{c, fmt.Sprintf("%s, services of %d", sc.name, min(rows, n))}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	for _, loop := range loops {
		fmt.Fprintf(w, "%s\t", loop)
		for i := range sizes {
			c := costs[i][loop]
			fmt.Fprintf(w, "%.3g ms\t%d KiB\t", c.time.Seconds()*1000, c.bytes>>10)
		}
		fmt.Fprintln(w, costs[len(sizes)-1][loop].scenario)
	}
	return w.Flush()
}

// forEachPass calls f for every pass in every scenario.
func forEachPass(nodes, rows int, f func(sc scenario, perService int, p control.Pass) error) error {
	for _, sc := range scenarios() {
		for _, perService := range serviceSizes {
			s, err := sc.buildState(nodes, rows, perService)
			if err != nil {
				return fmt.Errorf("%s: %w", sc.name, err)
			}
			for _, p := range append(control.Passes(s, s.Stamp, sc.unresponsive), commandPass(s), statusPass(s)) {
				if err := f(sc, perService, p); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// commandPass applies a command that changes one row. It is not a real pass: it shows what each
// action of a pass costs on every node.
func commandPass(s *fsm.State) control.Pass {
	return control.Pass{Loop: "(one command)", Plan: func() []control.Action {
		if len(s.Containers) > 0 {
			row := s.Containers[len(s.Containers)/2]
			fsm.Apply(s, s.Applied+1, 1, s.Stamp, fsm.SetStatus{Row: row.Row(), Status: !row.Status && row.Observed == fsm.Running, Reason: "simulated"})
		}
		return nil
	}}
}

// statusPass computes the upcoming actions that `orchctl status` shows. Any node may do this.
func statusPass(s *fsm.State) control.Pass {
	return control.Pass{Loop: "(upcoming actions)", Plan: func() []control.Action {
		control.Upcoming(s, s.Stamp, nil)
		return nil
	}}
}

// A pass is measured up to maxRounds times or for maxMeasureTime. The fastest round counts, because
// other load on the machine can only add time.
const (
	maxRounds      = 20
	maxMeasureTime = 50 * time.Millisecond
)

func measurePass(p control.Pass) passCost {
	p.Plan() // warms the caches that are kept between passes
	var c passCost
	start := time.Now()
	for i := 0; i < maxRounds && time.Since(start) < maxMeasureTime; i++ {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		at := cpuTime()
		p.Plan()
		took := cpuTime() - at
		runtime.ReadMemStats(&after)
		if i == 0 || took < c.time {
			c = passCost{took, after.TotalAlloc - before.TotalAlloc}
		}
	}
	return c
}

// writeCoverage writes, for each pass, how often each statement ran across all scenarios.
func writeCoverage(dir string, nodes, rows int) error {
	return forEachPass(nodes, rows, func(_ scenario, perService int, p control.Pass) error {
		p.Plan()
		to := filepath.Join(dir, fmt.Sprintf("%s; services of %d", p.Loop, perService))
		if err := os.MkdirAll(to, 0o700); err != nil {
			return err
		}
		if err := coverage.ClearCounters(); err != nil {
			return err
		}
		p.Plan()
		if err := coverage.WriteCountersDir(to); err != nil {
			return err
		}
		return coverage.WriteMetaDir(to)
	})
}
