// Command release runs the proofs that a release must pass, and prints a table of their results. It records
// which have passed for the current production code, so that the next run continues with the others.
// It implements `make release-check` and the targets of single proofs, and runs at the top of the checkout.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"unicode"
)

func main() {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	// Ctrl-C also ends a tee that reads the output, which must not end the cleanup.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if err := run(proofs(), os.Args[1:], signals, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// options holds the command line.
type options struct {
	proofs               []proof
	status               bool
	direct               bool
	cases, seed, profile string
	cuts                 string
}

func parseArgs(all []proof, args []string) (o options, err error) {
	f := flag.NewFlagSet("release", flag.ContinueOnError)
	f.BoolVar(&o.status, "status", false, "only print the table")
	f.BoolVar(&o.direct, "direct", false, "run a proof even if it has passed, and print its output")
	f.StringVar(&o.cases, "case", "", "run only these cases of one proof, and do not record the result")
	f.StringVar(&o.seed, "seed", "", "seed of the chaos cases")
	f.StringVar(&o.profile, "profile", "", "timing profile of the chaos cases; the result is not recorded")
	f.StringVar(&o.cuts, "cuts", "", "number of power cuts of chaos-power; the result is not recorded")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	names := strings.FieldsFunc(strings.Join(f.Args(), " "), func(r rune) bool { return unicode.IsSpace(r) || r == ',' })
	var known []string
	for _, p := range all {
		known = append(known, p.name)
		if len(names) == 0 || slices.Contains(names, p.name) {
			o.proofs = append(o.proofs, p)
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return o, fmt.Errorf("unknown proof %q; expected one of %s", name, strings.Join(known, ", "))
		}
	}
	if o.cases+o.profile+o.cuts != "" && len(o.proofs) != 1 {
		return o, errors.New("CUTS, CASE and PROFILE apply to one proof; name it, as in PROOFS=chaos")
	}
	return o, nil
}

// run fails unless every selected proof has passed.
func run(all []proof, args []string, signals <-chan os.Signal, out io.Writer) error {
	o, err := parseArgs(all, args)
	if err != nil {
		return err
	}
	code, err := digestCode()
	if err != nil {
		return err
	}
	rows := make([]row, len(o.proofs))
	for i, p := range o.proofs {
		if rows[i], err = loadRow(p, code, o); err != nil {
			return err
		}
	}
	if !o.status {
		r := &runner{options: o, signals: signals, out: out}
		err = r.runAll(rows)
		fmt.Fprintln(out)
	}
	err = errors.Join(err, printTable(out, rows))
	open := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r.Outcome == passed })
	if err == nil && len(open) > 0 {
		return fmt.Errorf("%d of %d proofs have not passed", len(open), len(rows))
	}
	return err
}
