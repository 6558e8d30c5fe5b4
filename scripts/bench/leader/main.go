// Command leader measures the leader alone: no engine, no network and no disk, a hundred
// nodes and as many rows as there are ports, all in this process. It prints what each pass of
// the leader costs as the rows grow, and how many containers it can poll in a second.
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
		fmt.Fprintln(os.Stderr, "simulate:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	f := flag.NewFlagSet("simulate", flag.ContinueOnError)
	nodes := f.Int("nodes", 100, "nodes of the cluster, 2 to 1000")
	rows := f.Int("rows", maxRows, fmt.Sprintf("most rows, 100 to %d", maxRows))
	duration := f.Duration("span", 5*time.Second, "how long containers are polled, 1s to 10m")
	steps := f.String("steps", "", "write what each pass has gone through to this folder instead, where simulate was built by 'go build -cover -covermode=atomic'")
	if err := f.Parse(args); err != nil {
		return err
	}
	switch {
	case f.NArg() > 0:
		return fmt.Errorf("%q: there are only flags, see -help", f.Arg(0))
	case *nodes < 2 || *nodes > 1000:
		return fmt.Errorf("-nodes %d: choose 2 to 1000", *nodes)
	case *rows < 100 || *rows > maxRows:
		return fmt.Errorf("-rows %d: choose 100 to %d", *rows, maxRows)
	case *duration < time.Second || *duration > 10*time.Minute:
		return fmt.Errorf("-span %s: choose 1s to 10m", *duration)
	case *steps != "":
		return writeCoverage(*steps, *nodes, *rows)
	}
	if err := printPasses(out, *nodes, *rows); err != nil {
		return err
	}
	return printPolls(ctx, out, *nodes, *rows, *duration)
}
