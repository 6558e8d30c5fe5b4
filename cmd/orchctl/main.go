// Command orchctl manages an orch cluster. It calls a node's API and prints the results as tables
// or JSON.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/root"
	"orch/fsm"
)

// version is set at build time (-ldflags -X).
var version string

// firstGCPercent puts off the first garbage collection until the heap has 32 MiB, which most commands never reach.
const firstGCPercent = 800

// delayFirstGC saves the collections of a tiny heap. A large command goes on with the usual setting.
func delayFirstGC() {
	usual := debug.SetGCPercent(firstGCPercent)
	runtime.AddCleanup(new([64]byte), func(percent int) { debug.SetGCPercent(percent) }, usual)
}

func main() {
	delayFirstGC()
	signaled, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	// A request fails with the cause of its context, which must not look like a node that does not respond.
	ctx, cancel := context.WithCancelCause(context.Background())
	context.AfterFunc(signaled, func() { cancel(cli.ErrInterrupted) })
	if err := root.Run(ctx, version, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "orchctl:", fsm.PlainText(err.Error())) // it may quote what another user wrote
		code := cli.ExitError{Code: 1}
		errors.As(err, &code)
		os.Exit(code.Code)
	}
}
