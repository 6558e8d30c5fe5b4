// Command run runs the cases of package chaos on three machines, prints the results, and saves a
// timeline and the measurements in artifacts/chaos. It implements `make chaos`, `make soak` and
// `make bench-chaos`.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"

	"orch/scripts/test/chaos"
)

// artifactDir is where results are saved. Git ignores it.
const artifactDir = "artifacts/chaos"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
}

// options holds the command-line flags.
type options struct {
	cases        []chaos.Case
	seed         uint64
	soakDuration time.Duration // 0 unless this is a soak test
	runs         int           // runs of each timed case; 0 unless this is a benchmark
	profile      string        // timing profile of the nodes; empty means that of deploy/aws
	list         bool          // only describe the cases
	lab          string        // name of the lab to use if it is running
	deb          string        // package for new machines; if set, a running lab is not used
	passedFile   string        // lists the cases that have passed, which are not repeated; optional
}

func parseArgs(args []string) (o options, err error) {
	f := flag.NewFlagSet("chaos", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	name := f.String("case", "", "")
	seed := f.String("seed", "", "")
	hours := f.String("hours", "", "")
	runs := f.String("runs", "", "")
	profile := f.String("profile", "", "")
	f.StringVar(&o.lab, "lab", "lab", "") // the name that 'make lab' uses
	f.StringVar(&o.deb, "package", "", "")
	f.StringVar(&o.passedFile, "passed", "", "")
	f.BoolVar(&o.list, "list", false, "")
	if err := f.Parse(args); err != nil || f.NArg() > 0 {
		return o, errors.Join(err, errors.New("usage: make chaos [CASE='NAME …'] [SEED=NUMBER] [PROFILE=lan], make soak HOURS=NUMBER, make bench-chaos [RUNS=NUMBER]"))
	}
	o.seed = rand.Uint64N(1_000_000)
	if text := strings.TrimSpace(*seed); text != "" {
		if o.seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			return o, fmt.Errorf("SEED=%s: expected a non-negative integer, such as 7", text)
		}
	}
	if text := strings.TrimSpace(*hours); text != "" {
		h, err := strconv.ParseFloat(text, 64)
		if err != nil || !(h > 0 && h <= 1000) {
			return o, fmt.Errorf("HOURS=%s: expected a number above 0 and at most 1000, such as 0.5", text)
		}
		o.soakDuration = time.Duration(h * float64(time.Hour))
	}
	if o.profile = strings.ToLower(strings.TrimSpace(*profile)); !slices.Contains([]string{"", "lan", "cloud"}, o.profile) {
		return o, fmt.Errorf("PROFILE=%s: expected lan or cloud", *profile)
	}
	if text := strings.TrimSpace(*runs); text != "" {
		if o.runs, err = strconv.Atoi(text); err != nil || o.runs < 1 || o.runs > 1000 {
			return o, fmt.Errorf("RUNS=%s: expected an integer from 1 to 1000, such as 10", text)
		}
	}
	caseNames := strings.FieldsFunc(*name, func(r rune) bool { return unicode.IsSpace(r) || r == ',' })
	if o.runs > 0 {
		o.cases, err = selectTimedCases(caseNames, o.profile)
		o.cases = slices.Repeat(o.cases, o.runs)
		return o, err
	}
	for _, caseName := range caseNames {
		c, err := chaos.CaseByName(caseName)
		if err != nil {
			return o, err
		}
		o.cases = append(o.cases, c)
	}
	if o.cases == nil {
		o.cases = chaos.Cases()
	}
	return o, nil
}

// selectTimedCases returns the named timed cases, or all of them if none is named.
func selectTimedCases(caseNames []string, profile string) ([]chaos.Case, error) {
	all := chaos.TimedCases(profile)
	var names []string
	for _, c := range all {
		names = append(names, c.Name)
	}
	for _, caseName := range caseNames {
		if !slices.Contains(names, caseName) {
			return nil, fmt.Errorf("CASE=%s: expected one of %s", caseName, strings.Join(names, ", "))
		}
	}
	return slices.DeleteFunc(all, func(c chaos.Case) bool { return len(caseNames) > 0 && !slices.Contains(caseNames, c.Name) }), nil
}

func listCases(w io.Writer, cases []chaos.Case) {
	for _, c := range cases {
		fmt.Fprintf(w, "%s: %s\n", c.Name, c.Description)
		if extra := c.ExtraProperties(); extra != "" {
			fmt.Fprintf(w, "    also checks: %s\n", extra)
		}
	}
}

func run(ctx context.Context, args []string, stdout io.Writer) (err error) {
	o, err := parseArgs(args)
	if err != nil {
		return err
	}
	if o.list {
		listCases(stdout, o.cases)
		return nil
	}
	if o.cases = withoutPassed(o.cases, o.passedFile); len(o.cases) == 0 {
		fmt.Fprintln(stdout, "All cases have already passed.")
		return nil
	}
	dir, err := os.MkdirTemp("", "chaos")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	l, down, err := findOrBootLab(ctx, o, stdout)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, down()) }()
	h, err := chaos.Prepare(ctx, l, ".", dir)
	if err != nil {
		return err
	}
	var results []chaos.Result
	err = h.WithProfile(ctx, o.profile, func() (err error) {
		results, err = runCases(ctx, h, o, stdout)
		return err
	})
	fmt.Fprintln(stdout)
	err = errors.Join(err, chaos.PrintTable(stdout, results))
	if o.runs > 0 {
		fmt.Fprintln(stdout)
		err = errors.Join(err, chaos.PrintBounds(stdout, o.profile, results))
	}
	if err != nil {
		return err
	}
	failed := 0
	for _, r := range results {
		if len(r.Findings) > 0 {
			failed++
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d cases failed", failed, len(results))
	}
	return nil
}

// runCases runs the cases in order, or in a soak test random cases until the time is up. The error
// covers the cases that could not be evaluated.
func runCases(ctx context.Context, h *chaos.Harness, o options, stdout io.Writer) (results []chaos.Result, errs error) {
	start, random := time.Now(), rand.New(rand.NewPCG(o.seed, 0))
	fmt.Fprintf(stdout, "SEED=%d\n", o.seed)
	for i := 0; o.soakDuration != 0 || i < len(o.cases); i++ {
		c, seed := o.cases[i%len(o.cases)], o.seed
		if o.runs > 0 {
			seed += uint64(i)
		}
		if o.soakDuration != 0 {
			if time.Since(start) > o.soakDuration {
				break
			}
			c, seed = o.cases[random.IntN(len(o.cases))], random.Uint64N(1_000_000)
		}
		r, err := runCase(ctx, h, c, seed, stdout)
		if ctx.Err() != nil {
			return results, errors.Join(errs, ctx.Err())
		}
		if err != nil {
			fmt.Fprintf(stdout, "  not evaluated: %v\n", err)
			errs = errors.Join(errs, fmt.Errorf("%s, seed %d: %w", c.Name, seed, err))
			if errors.Is(err, chaos.ErrNotReady) {
				fmt.Fprintln(stdout, "The cluster has not recovered; skipping the remaining cases.")
				break
			}
			continue
		}
		results = append(results, r)
		if len(r.Findings) == 0 {
			errs = errors.Join(errs, addPassed(o.passedFile, c))
		}
	}
	return results, errs
}

func runCase(ctx context.Context, h *chaos.Harness, c chaos.Case, seed uint64, stdout io.Writer) (chaos.Result, error) {
	fmt.Fprintf(stdout, "\n%s, seed %d: %s\n", c.Name, seed, c.Description)
	record, err := h.Run(ctx, c, seed, func(format string, args ...any) { fmt.Fprintf(stdout, "  "+format+"\n", args...) })
	if err != nil {
		return chaos.Result{}, err
	}
	r := chaos.Evaluate(c, record)
	path, err := r.Save(artifactDir)
	fmt.Fprintf(stdout, "  %s: %s\n", r.Verdict(), path)
	for _, f := range r.Findings {
		fmt.Fprintf(stdout, "    %s: %s\n", f.Property, f.What)
	}
	return r, err
}
