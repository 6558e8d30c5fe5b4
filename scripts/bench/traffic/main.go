// Command traffic runs real application servers on three nodes, with slow requests, bad containers, overload, slow
// dependencies, updates and database outages. It compares the working tree with an nginx and an HAProxy on each node,
// and on request with a release. It prints tables, and has no pass or fail. The cases are in cases.go. Run it from
// the top of the repository.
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

	peersOnAllServers bool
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

	images, err := buildImages(ctx, trials)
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
		b := &batch{dir: dir, images: images, trials: chunk}
		if err := b.run(ctx); err != nil {
			return errors.Join(err, printTables(out, measured))
		}
		measured = append(measured, chunk...)
	}

	return printTables(out, measured)
}

func parseFlags(args []string) (config, error) {
	cfg := config{servers: append(slices.Clone(allServers), uwsgi, django, frontend, wordPress), proxies: allProxies}
	for _, c := range allCases {
		cfg.cases = append(cfg.cases, c.name)
	}

	f := flag.NewFlagSet("bench-traffic", flag.ContinueOnError)
	addSelectionFlag(f, "case", &cfg.cases)
	addSelectionFlag(f, "server", &cfg.servers)
	addSelectionFlag(f, "proxy", &cfg.proxies)
	f.StringVar(&cfg.release, "against", "", "also measure this commit, as the proxy \"release\"")
	f.BoolVar(&cfg.peersOnAllServers, "peers-on-all-servers", false,
		"measure nginx and HAProxy on every selected server of a case, not only on the first")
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
	if cfg.release == "" {
		cfg.proxies = slices.DeleteFunc(slices.Clone(cfg.proxies), func(name string) bool { return name == lastRelease })
	}
	if len(cfg.proxies) == 0 {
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
		isExcluded := func(server string) bool { return !slices.Contains(cfg.servers, server) }
		for i, server := range slices.DeleteFunc(slices.Clone(c.servers), isExcluded) {
			// Measuring the peers on every server would add about 8 minutes.
			includesPeers := i == 0 || cfg.peersOnAllServers
			for _, proxy := range proxies {
				if c.runsBehind(proxy.name) && (includesPeers || !isPeer(proxy.name)) {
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

// buildImages returns the name of the image of each server that takes part. The images are kept for the next run.
func buildImages(ctx context.Context, trials []*trial) (map[string]string, error) {
	fmt.Fprintln(os.Stderr, "preparing the images, which takes minutes the first time")

	images := map[string]string{}
	for _, t := range trials {
		if images[t.server] != "" {
			continue
		}

		cmd := exec.CommandContext(ctx, filepath.Join(sourceDir, "image"))
		if t.server == wordPress {
			cmd = exec.CommandContext(ctx, "scripts/test/machines/wordpress-image")
		}
		cmd.Stderr = os.Stderr

		name, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("build the image of %s: %w", t.server, err)
		}
		images[t.server] = strings.TrimSpace(string(name))
	}
	return images, nil
}
