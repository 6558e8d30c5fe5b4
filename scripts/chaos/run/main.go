// Command run breaks three machines in the ways of package chaos, prints what each has cost, and
// keeps a timeline and the numbers in artifacts/chaos: `make chaos`, `make soak` and `make bench-chaos`.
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

	"orch/scripts/chaos"
)

// kept is where results go, which git ignores.
const kept = "artifacts/chaos"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
}

// orders are what somebody asks for.
type orders struct {
	cases   []chaos.Case
	seed    uint64
	ends    time.Duration // of a soak; 0 is none
	runs    int           // of each timed case, for the bounds; 0 is none
	profile string        // of the nodes; empty is that of deploy/aws
	lab     string        // whose machines are taken where they are up
}

func parse(args []string) (o orders, err error) {
	f := flag.NewFlagSet("chaos", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	name := f.String("case", "", "")
	seed := f.String("seed", "", "")
	hours := f.String("hours", "", "")
	runs := f.String("runs", "", "")
	profile := f.String("profile", "", "")
	f.StringVar(&o.lab, "lab", "lab", "") // as 'make lab' names it
	if err := f.Parse(args); err != nil || f.NArg() > 0 {
		return o, errors.Join(err, errors.New("usage: make chaos [CASE='NAME …'] [SEED=NUMBER] [PROFILE=lan], make soak HOURS=NUMBER, make bench-chaos [RUNS=NUMBER]"))
	}
	o.seed = rand.Uint64N(1_000_000)
	if text := strings.TrimSpace(*seed); text != "" {
		if o.seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			return o, fmt.Errorf("SEED=%s: want a whole number from 0, as 7", text)
		}
	}
	if text := strings.TrimSpace(*hours); text != "" {
		h, err := strconv.ParseFloat(text, 64)
		if err != nil || !(h > 0 && h <= 1000) {
			return o, fmt.Errorf("HOURS=%s: want a number above 0 and up to 1000, as 0.5", text)
		}
		o.ends = time.Duration(h * float64(time.Hour))
	}
	if o.profile = strings.ToLower(strings.TrimSpace(*profile)); !slices.Contains([]string{"", "lan", "cloud"}, o.profile) {
		return o, fmt.Errorf("PROFILE=%s: want lan or cloud", *profile)
	}
	if text := strings.TrimSpace(*runs); text != "" {
		if o.runs, err = strconv.Atoi(text); err != nil || o.runs < 1 || o.runs > 1000 {
			return o, fmt.Errorf("RUNS=%s: want a whole number from 1 to 1000, as 10", text)
		}
	}
	words := strings.FieldsFunc(*name, func(r rune) bool { return unicode.IsSpace(r) || r == ',' })
	if o.runs > 0 {
		o.cases, err = timed(words, o.profile)
		o.cases = slices.Repeat(o.cases, o.runs)
		return o, err
	}
	for _, word := range words {
		c, err := chaos.Named(word)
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

// timed are the cases of the bounds that are named, or all of them.
func timed(words []string, profile string) ([]chaos.Case, error) {
	all := chaos.Timed(profile)
	var names []string
	for _, c := range all {
		names = append(names, c.Name)
	}
	for _, word := range words {
		if !slices.Contains(names, word) {
			return nil, fmt.Errorf("CASE=%s: want one of %s", word, strings.Join(names, ", "))
		}
	}
	return slices.DeleteFunc(all, func(c chaos.Case) bool { return len(words) > 0 && !slices.Contains(words, c.Name) }), nil
}

func run(ctx context.Context, args []string, stdout io.Writer) (err error) {
	o, err := parse(args)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "chaos")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	l, down, err := machinesOf(ctx, o.lab, stdout)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, down()) }()
	g, err := chaos.Prepare(ctx, l, ".", dir)
	if err != nil {
		return err
	}
	var results []chaos.Result
	err = g.WithProfile(ctx, o.profile, func() (err error) {
		results, err = breakAll(ctx, g, o, stdout)
		return err
	})
	fmt.Fprintln(stdout)
	err = errors.Join(err, chaos.Table(stdout, results))
	if o.runs > 0 {
		fmt.Fprintln(stdout)
		err = errors.Join(err, chaos.Bounds(stdout, o.profile, results))
	}
	if err != nil {
		return err
	}
	broken := 0
	for _, r := range results {
		if len(r.Findings) > 0 {
			broken++
		}
	}
	if broken > 0 {
		return fmt.Errorf("%d of %d cases have broken a promise", broken, len(results))
	}
	return nil
}

// breakAll runs the cases one after the other; in a soak, any of them until its time is over. The
// error is of those that could not be judged.
func breakAll(ctx context.Context, g *chaos.Ground, o orders, stdout io.Writer) (results []chaos.Result, faults error) {
	began, chance := time.Now(), rand.New(rand.NewPCG(o.seed, 0))
	fmt.Fprintf(stdout, "SEED=%d\n", o.seed)
	for i := 0; o.ends != 0 || i < len(o.cases); i++ {
		c, seed := o.cases[i%len(o.cases)], o.seed
		if o.runs > 0 {
			seed += uint64(i)
		}
		if o.ends != 0 {
			if time.Since(began) > o.ends {
				break
			}
			c, seed = o.cases[chance.IntN(len(o.cases))], chance.Uint64N(1_000_000)
		}
		r, err := one(ctx, g, c, seed, stdout)
		if ctx.Err() != nil {
			return results, errors.Join(faults, ctx.Err())
		}
		if err != nil {
			fmt.Fprintf(stdout, "  not judged: %v\n", err)
			faults = errors.Join(faults, fmt.Errorf("%s, seed %d: %w", c.Name, seed, err))
			if errors.Is(err, chaos.ErrUnwell) {
				fmt.Fprintln(stdout, "The machines have not healed, so no further case is run.")
				break
			}
			continue
		}
		results = append(results, r)
	}
	return results, faults
}

func one(ctx context.Context, g *chaos.Ground, c chaos.Case, seed uint64, stdout io.Writer) (chaos.Result, error) {
	fmt.Fprintf(stdout, "\n%s, seed %d: %s\n", c.Name, seed, c.Injects)
	record, err := g.Run(ctx, c, seed, func(format string, args ...any) { fmt.Fprintf(stdout, "  "+format+"\n", args...) })
	if err != nil {
		return chaos.Result{}, err
	}
	r := chaos.Judge(c, record)
	path, err := r.Keep(kept)
	fmt.Fprintf(stdout, "  %s: %s\n", r.Verdict(), path)
	for _, f := range r.Findings {
		fmt.Fprintf(stdout, "    %s: %s\n", f.Promise, f.What)
	}
	return r, err
}
