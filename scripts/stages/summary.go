package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"text/tabwriter"
	"time"
)

const (
	stagesFile  = "stages.json"
	listedTests = 20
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

// printSummary prints the cost of each stage, after the slowest tests if there are reports.
func printSummary(w io.Writer, results []result, reports string) error {
	if reports == "" {
		return printStages(w, results)
	}
	tests, err := readTestTimes(reports)
	return errors.Join(err, printSlowest(w, tests), printStages(w, results))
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
