// Command stages runs the stages of a test run, says what it is doing, and ends with what each has cost.
//
//	go run ./scripts/run/stages [-beside 'STAGE...'] STAGE...
//
// A stage is a target of the Makefile, or a program if it has a slash. Commands with the same directory in
// ORCH_TEST_REPORTS count as one run. Its summary also has the skipped and the slowest tests in the output of
// 'go test -json' there.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"time"
)

const (
	reportsVariable  = "ORCH_TEST_REPORTS"
	progressInterval = 30 * time.Second
)

func main() {
	beside := flag.String("beside", "", "stages that run meanwhile at the lowest priority, in the time that the others wait")
	flag.Parse()
	// Ctrl-C also reaches the stages. They clean up and fail, and the summary follows.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt)

	if err := run(flag.Args(), strings.Fields(*beside), os.Getenv(reportsVariable)); err != nil {
		fmt.Fprintln(os.Stderr, "stages:", err)
		os.Exit(1)
	}
}

func run(stages, beside []string, reports string) error {
	earlier, err := readResults(reports)
	if err != nil {
		return err
	}
	r := &runner{out: os.Stdout, progressInterval: progressInterval, results: earlier}
	results := r.run(stages, beside)
	if err := errors.Join(writeResults(reports, results), printSummary(os.Stdout, results, reports)); err != nil {
		return err
	}
	if r.hasFailed() {
		return errors.New("a stage has failed")
	}
	return nil
}
