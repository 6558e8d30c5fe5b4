// Command orchctl manages an orch cluster. It calls a node's API and prints the results as tables
// or JSON.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"orch/cmd/orchctl/internal/cli"
	"orch/cmd/orchctl/internal/root"
	"orch/fsm"
)

// version is set at build time (-ldflags -X).
var version string

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := root.Run(ctx, version, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "orchctl:", fsm.PlainText(err.Error())) // it may quote what another user wrote
		code := cli.ExitError{Code: 1}
		errors.As(err, &code)
		os.Exit(code.Code)
	}
}
