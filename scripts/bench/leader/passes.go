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

// cost of one pass.
type cost struct {
	time  time.Duration // of a processor
	bytes uint64        // allocated
}

// worst is the highest cost of a pass in any scene, and which that was.
type worst struct {
	cost
	scene string
}

// spread are how many rows a service has: many services do not cost the same as large ones.
var spread = []int{1, maxEach}

// printPasses prints what each pass costs in the scene that is worst for it.
func printPasses(out io.Writer, nodes, most int) error {
	var sizes []int
	for n := 10; n < most; n *= 10 {
		sizes = append(sizes, n)
	}
	sizes = append(sizes, most)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "%d NODES\t", nodes)
	for _, n := range sizes {
		fmt.Fprintf(w, "%d ROWS\t\t", n)
	}
	fmt.Fprintln(w, "WORST")
	costs := make([]map[string]worst, len(sizes))
	var loops []string
	for i, n := range sizes {
		costs[i] = map[string]worst{}
		err := each(nodes, n, func(sc scene, rows int, p control.Pass) error {
			if i == 0 && costs[i][p.Loop].scene == "" {
				loops = append(loops, p.Loop)
			}
			if c := measure(p); c.time > costs[i][p.Loop].time {
				costs[i][p.Loop] = worst{c, fmt.Sprintf("%s, services of %d", sc.name, min(rows, n))}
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
		fmt.Fprintln(w, costs[len(sizes)-1][loop].scene)
	}
	return w.Flush()
}

// each calls f with every pass in every scene.
func each(nodes, rows int, f func(sc scene, each int, p control.Pass) error) error {
	for _, sc := range scenes() {
		for _, each := range spread {
			s, err := sc.in(nodes, rows, each)
			if err != nil {
				return fmt.Errorf("%s: %w", sc.name, err)
			}
			for _, p := range append(control.Passes(s, s.Stamp, sc.mute), command(s), status(s)) {
				if err := f(sc, each, p); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// command is the applying of one that changes a row: not a pass, but what each action of one costs
// on every node.
func command(s *fsm.State) control.Pass {
	return control.Pass{Loop: "(a command)", Plan: func() []control.Action {
		if len(s.Containers) > 0 {
			row := s.Containers[len(s.Containers)/2]
			fsm.Apply(s, s.Applied+1, 1, s.Stamp, fsm.SetStatus{Row: row.Row(), Status: !row.Status && row.Observed == fsm.Running, Reason: "simulated"})
		}
		return nil
	}}
}

// status is what `orchctl status` shows of what will happen next, which any node works out.
func status(s *fsm.State) control.Pass {
	return control.Pass{Loop: "(what is next)", Plan: func() []control.Action {
		control.Upcoming(s, s.Stamp, nil)
		return nil
	}}
}

// rounds of a pass are measured, at most as long as measured says; the quickest counts, for a
// busy machine only adds.
const (
	rounds   = 20
	measured = 50 * time.Millisecond
)

func measure(p control.Pass) cost {
	p.Plan() // fills what lasts from one pass to the next
	var c cost
	began := time.Now()
	for i := 0; i < rounds && time.Since(began) < measured; i++ {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		at := processor()
		p.Plan()
		took := processor() - at
		runtime.ReadMemStats(&after)
		if i == 0 || took < c.time {
			c = cost{took, after.TotalAlloc - before.TotalAlloc}
		}
	}
	return c
}

// writeSteps writes for each pass how often each statement of the leader was run, in all scenes.
func writeSteps(dir string, nodes, rows int) error {
	return each(nodes, rows, func(_ scene, each int, p control.Pass) error {
		p.Plan()
		to := filepath.Join(dir, fmt.Sprintf("%s; services of %d", p.Loop, each))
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
