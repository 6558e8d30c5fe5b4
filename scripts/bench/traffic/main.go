// Command traffic runs real application servers on three nodes, with slow requests, bad containers, overload,
// updates and database outages. It compares the working tree with the last release and with an HAProxy on each
// node, prints tables, and has no pass or fail. The cases are in cases.go. Run it from the top of the repository.
//
// It also compares scaling policies, in a tenfold rise (scaling.go) and on recorded traffic (trace.go).
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

const sourceDir = "scripts/bench/traffic"

type config struct {
	cases, servers, proxies []string

	traces  []trace // replace the cases
	release string
	seed    uint64
	maxRate float64
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGHUP, os.Interrupt)
	defer stop()

	if err := run(ctx, os.Args[1:], os.Stdout); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench-traffic:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	cfg, err := parseFlags(args)
	if err != nil {
		return err
	}
	proxies, trials := planTrials(cfg)
	if len(trials) == 0 {
		return fmt.Errorf("none of the cases %v runs on %v behind %v: leave out SERVER or PROXY",
			cfg.cases, cfg.servers, cfg.proxies)
	}

	image, err := buildImage(ctx)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "traffic")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	for _, proxy := range proxies {
		fmt.Fprintln(os.Stderr, "preparing", proxy.name)
		err := proxy.build(ctx, filepath.Join(dir, proxy.name), cfg.release)
		if proxy.binaries != nil {
			defer proxy.binaries.Close()
		}
		if err != nil {
			return err
		}
	}

	var measured []*trial
	start := time.Now()
	for _, chunk := range splitTrials(trials, cfg.maxRate) {
		fmt.Fprintf(os.Stderr, "%s: measuring lines %d to %d of %d, from %s\n", time.Since(start).Round(time.Second),
			len(measured)+1, len(measured)+len(chunk), len(trials), chunk[0].name)
		b := &batch{dir: dir, image: image, trials: chunk}
		if err := b.run(ctx); err != nil {
			return errors.Join(err, printTables(out, measured))
		}
		measured = append(measured, chunk...)
	}

	return printTables(out, measured)
}

func parseFlags(args []string) (config, error) {
	cfg := config{servers: append(slices.Clone(allServers), django), proxies: allProxies}
	for _, c := range allCases {
		cfg.cases = append(cfg.cases, c.name)
	}

	f := flag.NewFlagSet("bench-traffic", flag.ContinueOnError)
	addSelectionFlag(f, "case", &cfg.cases)
	addSelectionFlag(f, "server", &cfg.servers)
	addSelectionFlag(f, "proxy", &cfg.proxies)
	f.StringVar(&cfg.release, "against", "", "use this commit as the release")
	f.Uint64Var(&cfg.seed, "seed", 1, "generate the requests from this seed")
	f.Float64Var(&cfg.maxRate, "max-rate", ratePerCore*float64(runtime.NumCPU()),
		"measure lines side by side up to this many requests per second in all; 0 for one at a time")
	f.Func("trace", "instead of the cases, replay `FILE:FROM-TO`: these minutes of a file of requests per second; "+
		"may be repeated", func(value string) error {
		tr, err := readTrace(value)
		cfg.traces = append(cfg.traces, tr)
		return err
	})
	if err := f.Parse(args); err != nil {
		return config{}, err
	}

	if len(cfg.traces) > 0 {
		cfg.proxies = []string{workingTree}
	}
	if cfg.release == "" && slices.Contains(cfg.proxies, lastRelease) {
		return config{}, errors.New("-against: expected a commit, such as the last release")
	}
	return cfg, nil
}

// addSelectionFlag adds a flag that narrows names to a list of prefixes. An empty value keeps all names.
func addSelectionFlag(f *flag.FlagSet, flagName string, names *[]string) {
	all := *names
	choices := strings.Join(all, ", ")

	f.Func(flagName, "select by names or prefixes, separated by commas: "+choices, func(value string) error {
		*names = nil
		for prefix := range strings.SplitSeq(value, ",") {
			differs := func(name string) bool { return !strings.HasPrefix(name, prefix) }
			matches := slices.DeleteFunc(slices.Clone(all), differs)
			if len(matches) == 0 {
				return fmt.Errorf("expected some of %s", choices)
			}
			*names = append(*names, matches...)
		}
		return nil
	})
}

// planTrials returns the proxies that take part, and the trials in the order of the table.
func planTrials(cfg config) (proxies []*contender, trials []*trial) {
	cases := selectCases(cfg)
	for _, name := range allProxies {
		hasCase := slices.ContainsFunc(cases, func(c benchCase) bool { return c.runsBehind(name) })
		if hasCase && slices.Contains(cfg.proxies, name) {
			proxies = append(proxies, &contender{name: name})
		}
	}

	for _, c := range cases {
		for _, server := range c.servers {
			if !slices.Contains(cfg.servers, server) {
				continue
			}
			for _, proxy := range proxies {
				if c.runsBehind(proxy.name) {
					trials = append(trials, newTrial(c, server, proxy, cfg.seed))
				}
			}
		}
	}
	return proxies, trials
}

func selectCases(cfg config) []benchCase {
	if len(cfg.traces) > 0 {
		return traceCases(cfg.traces, cfg.seed)
	}
	isExcluded := func(c benchCase) bool { return !slices.Contains(cfg.cases, c.name) }
	return slices.DeleteFunc(slices.Clone(allCases), isExcluded)
}

// buildImage returns the name of the servers' image, which is kept for the next run.
func buildImage(ctx context.Context) (string, error) {
	fmt.Fprintln(os.Stderr, "preparing the image, which takes minutes the first time")

	cmd := exec.CommandContext(ctx, filepath.Join(sourceDir, "image"))
	cmd.Stderr = os.Stderr
	name, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("build the servers' image: %w", err)
	}
	return strings.TrimSpace(string(name)), nil
}
