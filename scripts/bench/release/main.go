// Command release compares the working tree with released commits, in one run. All versions run at the
// same time or take turns, so that a change in the machine's speed affects them alike. It prints
// medians and ratios, and has no pass or fail.
package main

import (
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
	"text/tabwriter"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "bench-release:", err)
		os.Exit(1)
	}
}

// parts are the measurements, by the names that -parts takes.
var parts = map[string]func(context.Context, []*version, *results) error{
	"turns": measureTurns, "photos": measurePhotos, "repair": measureRepair, "idle": measureIdle,
	"light": measureLightTraffic, "kept": measureKeptConnections,
}

func run(ctx context.Context, args []string, out io.Writer) (err error) {
	f := flag.NewFlagSet("bench-release", flag.ContinueOnError)
	against := f.String("against", "", "commits to compare with, separated by commas; the ratio is to the first")
	selected := f.String("parts", "turns,photos,repair,idle,light,kept", "what to measure")
	if err := f.Parse(args); err != nil {
		return err
	}
	if *against == "" {
		return errors.New("-against: expected a commit, such as the last release")
	}
	names := strings.Split(*selected, ",")
	for _, name := range names {
		if parts[name] == nil {
			return fmt.Errorf("-parts %q: expected turns, photos, repair, idle, light or kept", name)
		}
	}
	var versions []*version
	for _, commit := range append(strings.Split(*against, ","), workingTree) {
		fmt.Fprintln(os.Stderr, "building", commit)
		v, err := buildVersion(ctx, commit)
		if err != nil {
			return err
		}
		defer v.remove()
		versions = append(versions, v)
	}
	r := &results{samples: map[sampleKey][]float64{}}
	for _, name := range names {
		fmt.Fprintln(os.Stderr, "measuring", name)
		if err = parts[name](ctx, versions, r); err != nil {
			break
		}
	}
	return errors.Join(err, r.print(out, versions))
}

type sampleKey struct {
	figure  string
	version *version
}

// results collects the samples of each figure and version.
type results struct {
	figures []string // in the order of their first sample
	samples map[sampleKey][]float64
}

func (r *results) add(figure string, v *version, sample float64) {
	if !slices.Contains(r.figures, figure) {
		r.figures = append(r.figures, figure)
	}
	r.samples[sampleKey{figure, v}] = append(r.samples[sampleKey{figure, v}], sample)
}

func (r *results) print(out io.Writer, versions []*version) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "median (lowest to highest)")
	for _, v := range versions {
		fmt.Fprint(w, "\t", v.name)
	}
	fmt.Fprintln(w, "\tratio")
	for _, figure := range r.figures {
		fmt.Fprint(w, figure)
		var medians []float64
		for _, v := range versions {
			s := slices.Sorted(slices.Values(r.samples[sampleKey{figure, v}]))
			if len(s) == 0 { // the run was interrupted
				s = []float64{0}
			}
			medians = append(medians, s[len(s)/2])
			fmt.Fprintf(w, "\t%.2f (%.2f to %.2f)", s[len(s)/2], s[0], s[len(s)-1])
		}
		fmt.Fprintf(w, "\t%.2f\n", medians[len(medians)-1]/medians[0])
	}
	return w.Flush()
}
