package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"
)

const (
	stagesFile  = "stages.json"
	listedTests = 20

	// notApplicableKey is the attribute in which testutil.NotApplicable gives its reason.
	notApplicableKey = "not-applicable"
)

// readResults returns the stages that have run with a directory of reports, if there is one.
func readResults(reports string) (results []result, err error) {
	if reports == "" {
		return nil, nil
	}
	path := filepath.Join(reports, stagesFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, &results); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return results, nil
}

func writeResults(reports string, results []result) error {
	if reports == "" {
		return nil
	}
	data, err := json.Marshal(results)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(reports, stagesFile), data, 0o644)
}

// printSummary prints the cost of each stage. With a directory of reports, the skipped and the slowest tests
// come first.
func printSummary(w io.Writer, results []result, dir string) error {
	if dir == "" {
		return printStages(w, results)
	}

	reports, readErr := readReports(dir)
	tests, timesErr := testTimes(reports)
	return errors.Join(readErr, timesErr, printSkipped(w, reports), printSlowest(w, tests), printStages(w, results))
}

// printSkipped leaves out the tests that only belong to another tier.
func printSkipped(w io.Writer, reports []report) error {
	var lines []string
	for _, r := range reports {
		for _, e := range r.events {
			if e.Key == notApplicableKey {
				lines = append(lines, strings.Join([]string{e.Test, e.Package, r.stage, e.Value}, "\t"))
			}
		}
	}
	if len(lines) == 0 {
		return nil
	}

	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "\nSKIPPED TESTS\tPACKAGE\tSTAGE\tREASON")
	fmt.Fprintln(table, strings.Join(lines, "\n"))
	return table.Flush()
}

func printStages(w io.Writer, results []result) error {
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "\nSTAGE\tTIME\tCPU\tRESULT")
	var elapsed, cpu time.Duration
	for _, r := range results {
		name, outcome := r.Name, "ok"
		if r.Beside {
			name += " (beside)"
		}
		if r.Failed {
			outcome = "FAILED"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", name, formatDuration(r.Elapsed), formatDuration(r.CPU), outcome)
		elapsed = max(elapsed, r.Began.Add(r.Elapsed).Sub(results[0].Began))
		cpu += r.CPU
	}
	fmt.Fprintf(table, "total\t%s\t%s\n", formatDuration(elapsed), formatDuration(cpu))
	return table.Flush()
}

func printSlowest(w io.Writer, tests []testTime) error {
	if len(tests) == 0 {
		return nil
	}
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "\nSLOWEST TESTS\tTIME\tPACKAGE\tSTAGE")
	for _, test := range tests[:min(len(tests), listedTests)] {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", test.name, formatDuration(test.elapsed), test.pkg, test.stage)
	}
	return table.Flush()
}

// formatDuration returns minutes and seconds, such as 12:05.
func formatDuration(d time.Duration) string {
	seconds := int(d.Round(time.Second).Seconds())
	return fmt.Sprintf("%d:%02d", seconds/60, seconds%60)
}
