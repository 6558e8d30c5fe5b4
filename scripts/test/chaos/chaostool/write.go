package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"orch/scripts/test/chaos/observed"
)

const (
	// writeInterval is the time between two writes of one operator.
	writeInterval = 3 * time.Second
	// writeTimeout limits one orchctl run. The outcome of a write that times out is unknown.
	writeTimeout = 10 * time.Second
)

// runWriter updates the ledger with orchctl until ctx is done. name identifies the operator.
func runWriter(ctx context.Context, name string, emit func(any)) error {
	tick := time.NewTicker(writeInterval)
	defer tick.Stop()
	for {
		at := time.Now().UnixMicro()
		w := observed.Write{At: at, Why: fmt.Sprintf("%s-%d", name, at)} // unique even across reboots
		emit(w)
		applyWrite(&w)
		if w.Fault == "" || w.Refused {
			w.Ended = time.Now().UnixMicro()
		}
		emit(w)
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// applyWrite runs one write to completion, even if the writer is being stopped.
func applyWrite(w *observed.Write) {
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "orchctl", "apply", "--yes", "--wait", "0", "-o", "json", "--why", w.Why, "-f", "-")
	cmd.Stdin = strings.NewReader(observed.LedgerSpec(w.Why))
	out, err := cmd.Output()
	var plans []struct {
		Revision uint64
		Applied  bool
	}
	var exitErr *exec.ExitError
	switch {
	case errors.As(err, &exitErr):
		w.Fault = fmt.Sprintf("%v: %s", err, bytes.TrimSpace(exitErr.Stderr)) // a killed process prints nothing
		w.Refused = hadNoEffect(w.Fault)
	case err != nil:
		w.Fault = err.Error()
	default:
		if err := json.Unmarshal(out, &plans); err != nil || len(plans) != 1 || !plans[0].Applied {
			w.Fault = fmt.Sprintf("unexpected orchctl output: %.200s", out)
			return
		}
		w.Revision = plans[0].Revision
	}
}

// hadNoEffect reports whether a write has conflicted with another one, or found orchd unreachable. orchctl repeats a
// request whose outcome is unknown, so a conflict may also follow an attempt that has succeeded.
func hadNoEffect(fault string) bool {
	if strings.Contains(fault, "outcome unknown") {
		return false
	}
	return strings.Contains(fault, "the change is based on revision") ||
		strings.Contains(fault, "no orchd is running here")
}
