// Command everyday times the commands that people type all day, at a usual size and at ten times that, beside
// Docker Compose 2. It prints each row as it finishes, and then the worst gaps. A missed target is no error, but a
// failed command is. The cases are in cases.go. Run it as root, from the top of the repository.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

const legend = `Times are in seconds; client and daemon are orch's CPU times, without Docker's. The daemon's includes its idle work.
Ratio is orch's wall time over Compose's. Growth is that of orch's wall / CPU time from the usual size;
CPU time may grow no faster than the size. Reads are medians of %d runs.
Services set rollout.steady to %s, because the targets leave out that one wait; the case "defaults" includes it.
They have no healthcheck, so Compose only waits until they run. Its "up" has --wait; "start" and "restart" lack it.
The cases "many" and "graph" run on the process engine, without Compose.
Under orch, each container has a published port. Under Compose none has, and no traffic is sent.
In update-file, Compose gets --force-recreate. Without it, its container would see the file and keep running.

`

type config struct {
	selection selection
	sizes     string
	size      int
	rounds    int
	nodes     int
	seed      uint64
	against   string
	timeout   time.Duration
}

func main() {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	defer stop()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // Ctrl-C also ends a tee, which must not stop the cleanup

	if err := run(ctx, os.Args[1:], os.Stdout); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench-everyday:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	cfg, err := parseFlags(args)
	if err != nil {
		return err
	}

	useLocalDocker()
	fmt.Fprintln(os.Stderr, "building the programs; the first run also downloads Compose from Debian")
	b := &bench{config: cfg, table: &table{out: out}}
	defer b.removePrograms()
	if err := b.buildPrograms(ctx); err != nil {
		return err
	}

	fmt.Fprintf(out, legend, readRuns, shortSteady)
	b.table.printHeader()
	for _, c := range allCases {
		if err := b.runCase(ctx, c); err != nil {
			return errors.Join(fmt.Errorf("%s: %w", c.name, err), b.table.printGaps())
		}
	}
	return b.table.printGaps()
}

// useLocalDocker keeps the user's Compose files and Docker context out of the run.
func useLocalDocker() {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "COMPOSE_") {
			os.Unsetenv(name)
		}
	}
	os.Setenv("DOCKER_CONTEXT", "default")
}

func parseFlags(args []string) (cfg config, err error) {
	f := flag.NewFlagSet("bench-everyday", flag.ContinueOnError)
	names := f.String("case", "", "select by prefixes of CASE, CASE/ROW or /ROW, separated by commas")
	f.StringVar(&cfg.sizes, "sizes", "both", "measure the small size, the large one, or both")
	f.IntVar(&cfg.size, "size", 0, "use this as the small size of the selected cases, and ten times that as the large")
	f.IntVar(&cfg.rounds, "rounds", 1, "repeat each case this often, and print medians")
	f.IntVar(&cfg.nodes, "nodes", 1, "start this many nodes")
	f.Uint64Var(&cfg.seed, "seed", 1, "generate the shapes of graph, variables and deep from this seed")
	f.StringVar(&cfg.against, "against", "", "also measure this commit, in rows that end with @COMMIT")
	f.DurationVar(&cfg.timeout, "timeout", 3*time.Minute, "count a command as failed after this time")
	f.Usage = func() {
		f.PrintDefaults()
		fmt.Fprintln(f.Output(), "\nThe cases, with their sizes:")
		for _, c := range allCases {
			fmt.Fprintf(f.Output(), "  %-10s %v %s\n", c.name, config{}.sizesOf(c), c.unit)
		}
	}
	if err := f.Parse(args); err != nil {
		return cfg, err
	}

	if !slices.Contains([]string{"small", "large", "both"}, cfg.sizes) {
		return cfg, fmt.Errorf("-sizes %q: expected small, large or both", cfg.sizes)
	}
	if cfg.rounds < 1 || cfg.nodes < 1 || cfg.size < 0 {
		return cfg, errors.New("-rounds, -nodes and -size: expected positive numbers")
	}

	cfg.selection = strings.Split(*names, ",")
	for _, pattern := range cfg.selection {
		if !slices.ContainsFunc(allCases, func(c benchCase) bool { return len(selection{pattern}.steps(c)) > 0 }) {
			return cfg, fmt.Errorf("-case %q: no row has such a name; -help lists the cases", pattern)
		}
	}
	return cfg, nil
}

func (cfg config) sizesOf(c benchCase) (sizes []int) {
	if cfg.size > 0 {
		c.size, c.large = cfg.size, 0
	}
	if cfg.sizes != "large" {
		sizes = append(sizes, c.size)
	}
	if cfg.sizes != "small" && !c.onlySmall {
		sizes = append(sizes, cmp.Or(c.large, 10*c.size))
	}
	return sizes
}

// selection has patterns of the form CASE/ROW. Both parts are prefixes, and may be left out.
type selection []string

func (s selection) includes(c benchCase, st step) bool {
	return slices.ContainsFunc(s, func(pattern string) bool {
		casePrefix, rowPrefix, _ := strings.Cut(pattern, "/")
		return st.name != "" && strings.HasPrefix(c.name, casePrefix) && strings.HasPrefix(st.name, rowPrefix)
	})
}

// steps returns the selected steps of a case, and the changes that lead to them, which lose their names.
func (s selection) steps(c benchCase) (steps []step) {
	for _, st := range slices.Backward(c.steps) {
		if s.includes(c, st) {
			steps = append(steps, st)
		} else if len(steps) > 0 && !st.onlyReads {
			st.name = ""
			steps = append(steps, st)
		}
	}
	slices.Reverse(steps)
	return steps
}

func (b *bench) runCase(ctx context.Context, c benchCase) error {
	c.steps = b.selection.steps(c)
	if len(c.steps) == 0 {
		return nil
	}

	start := time.Now()
	for _, size := range b.sizesOf(c) {
		if err := b.runSize(ctx, c, size); err != nil {
			return err
		}
	}

	load, _ := os.ReadFile("/proc/loadavg")
	took := time.Since(start).Round(time.Second)
	fmt.Fprintf(b.table.out, "(%s took %s; its size is in %s; load average %.4s)\n\n", c.name, took, c.unit, load)
	return nil
}

// runSize runs all steps under Compose and then under orch, so that neither pays for the other's background work.
// It prints the rows during the last round.
func (b *bench) runSize(ctx context.Context, c benchCase, size int) error {
	controls := make([][]sample, len(c.steps))
	recordControl := func(i int, s sample) { controls[i] = append(controls[i], s) }
	samples := map[string][]sample{}

	for round := 1; round <= b.rounds; round++ {
		if !c.onProcesses {
			if err := b.runTrial(ctx, c, size, nil, recordControl); err != nil {
				return err
			}
		}

		for _, v := range b.versions {
			record := func(i int, s sample) {
				st := c.steps[i]
				name := c.name + "/" + st.name + v.suffix
				samples[name] = append(samples[name], s)
				if st.name != "" && round == b.rounds {
					b.table.add(row{name, size, st.target, summarize(samples[name]), summarize(controls[i])})
				}
			}
			if err := b.runTrial(ctx, c, size, v.binaries, record); err != nil {
				return err
			}
		}
	}
	return nil
}
