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

	"orch/scripts/chaos/observed"
)

const (
	// writeInterval is the time between two changes of one operator.
	writeInterval = 3 * time.Second
	// writeTimeout for an orchctl: what has not ended then may have come to pass or not.
	writeTimeout = 10 * time.Second
)

// runWriter has orchctl change the ledger until ctx ends. name tells operators apart.
func runWriter(ctx context.Context, name string, emit func(any)) error {
	tick := time.NewTicker(writeInterval)
	defer tick.Stop()
	for {
		at := time.Now().UnixMicro()
		w := observed.Write{At: at, Why: fmt.Sprintf("%s-%d", name, at)} // also after a machine has booted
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

// applyWrite gives one order, to its end also where nobody asks for more.
func applyWrite(w *observed.Write) {
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "orchctl", "apply", "--yes", "-o", "json", "--why", w.Why, "-f", "-")
	cmd.Stdin = strings.NewReader(observed.LedgerSpec(w.Why))
	out, err := cmd.Output()
	var plans []struct {
		Revision uint64
		Applied  bool
	}
	var failed *exec.ExitError
	switch {
	case errors.As(err, &failed):
		w.Fault = fmt.Sprintf("%v: %s", err, bytes.TrimSpace(failed.Stderr))                                                    // one that was killed says nothing
		w.Refused = strings.Contains(w.Fault, "the change was made from") || strings.Contains(w.Fault, "no orchd answers here") // another was first; or nobody was asked
	case err != nil:
		w.Fault = err.Error()
	default:
		if err := json.Unmarshal(out, &plans); err != nil || len(plans) != 1 || !plans[0].Applied {
			w.Fault = fmt.Sprintf("orchctl said %.200s", out)
			return
		}
		w.Revision = plans[0].Revision
	}
}
