package agent

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"testing"

	"orch/scripts/testkit/testutil"
)

// watchdogArg makes the test binary run as a node's watchdog.
const watchdogArg = "watchdog"

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == testutil.RecordedSite {
		fmt.Fprintln(os.Stderr, testutil.ServeRecordedSite())
		os.Exit(1)
	}
	if len(os.Args) != 2 || os.Args[1] != watchdogArg {
		os.Exit(testutil.RunWithLeakCheck(m))
	}
	if err := ServeWatchdog(context.Background(), os.Stdin, slog.New(slog.DiscardHandler)); err != nil {
		fmt.Fprintln(os.Stderr, "watchdog:", err)
		os.Exit(1)
	}
}
