// Command leader benchmarks the leader in isolation. It simulates 100 nodes and as many rows as
// there are ports in one process, without an engine, a network or a disk. It prints the cost of
// each control loop pass as the number of rows grows, and how many health checks the leader can run
// per second.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench-leader:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	f := flag.NewFlagSet("bench-leader", flag.ContinueOnError)
	nodes := f.Int("nodes", 100, "number of nodes, 2 to 1000")
	rows := f.Int("rows", maxRows, fmt.Sprintf("maximum number of rows, 100 to %d", maxRows))
	duration := f.Duration("span", 5*time.Second, "duration of the health check benchmark, 1s to 10m")
	steps := f.String("steps", "", "write the coverage counters of each pass to this directory instead of benchmarking; needs a build with 'go build -cover -covermode=atomic'")
	if err := f.Parse(args); err != nil {
		return err
	}
	switch {
	case f.NArg() > 0:
		return fmt.Errorf("unexpected argument %q; see -help", f.Arg(0))
	case *nodes < 2 || *nodes > 1000:
		return fmt.Errorf("-nodes %d: expected 2 to 1000", *nodes)
	case *rows < 100 || *rows > maxRows:
		return fmt.Errorf("-rows %d: expected 100 to %d", *rows, maxRows)
	case *duration < time.Second || *duration > 10*time.Minute:
		return fmt.Errorf("-span %s: expected 1s to 10m", *duration)
	case *steps != "":
		return writeCoverage(*steps, *nodes, *rows)
	}
	if err := printPasses(out, *nodes, *rows); err != nil {
		return err
	}
	return printHealthChecks(ctx, out, *nodes, *rows, *duration)
}
