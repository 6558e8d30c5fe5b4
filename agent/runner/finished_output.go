package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"orch/agent/lib/disk"
	"orch/fsm"
)

// finishedHere returns the finished container with that number, if it ran on this node.
func (r *Runner) finishedHere(k rowKey) (fsm.FinishedContainer, bool) {
	sv, _ := r.views.View().Service(k.service)
	for _, f := range sv.FinishedContainers() {
		if f.Number == k.number && f.Node == r.cfg.Node {
			return f, true
		}
	}
	return fsm.FinishedContainer{}, false
}

// finishedOutputPath returns the file that holds finishedLabel on its first line, followed by the
// container's output.
func (r *Runner) finishedOutputPath(k rowKey) string {
	return filepath.Join(r.cfg.CrashLogDir, fmt.Sprintf("%s-%d.output", k.service, k.number))
}

func finishedLabel(f fsm.FinishedContainer) string {
	return fmt.Sprintf("%d.%d", f.Created, f.Generation)
}

// saveFinishedOutput keeps the output of c if it is a finished container, which is about to be
// removed. It reports whether c has completed.
func (r *Runner) saveFinishedOutput(ctx context.Context, k rowKey, c Container) (completed bool) {
	f, ok := r.finishedHere(k)
	if !ok || versionOf(c) != (rowVersion{f.Created, f.Generation}) {
		return false
	}
	if r.cfg.CrashLogDir == "" || c.State == stateRemoving {
		return !f.Failed
	}
	err := os.MkdirAll(r.cfg.CrashLogDir, 0o700)
	if err == nil {
		err = disk.WriteAtomically(r.finishedOutputPath(k), []byte(finishedLabel(f)+"\n"+r.readTaskOutput(ctx, c)))
	}
	if err = errors.Join(err, r.pruneCrashLogs()); err != nil {
		r.log.Warn("failed to save output of finished container", "service", k.service, "number", k.number, "reason", err)
	}
	return !f.Failed
}

// copyFinishedOutput writes the saved output of a finished container to out, if there is any.
func (r *Runner) copyFinishedOutput(k rowKey, o Output, out io.Writer) (found bool, err error) {
	f, ok := r.finishedHere(k)
	if !ok {
		return false, nil
	}
	content, err := os.ReadFile(r.finishedOutputPath(k))
	if err != nil && !os.IsNotExist(err) {
		return true, fmt.Errorf("read the output of %s: %w", k, err)
	}
	label, text, _ := strings.Cut(string(content), "\n")
	if label != finishedLabel(f) {
		return false, nil
	}
	return true, writeSavedOutput(text, o, out)
}
