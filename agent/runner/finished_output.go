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
func (w *Worker) finishedHere(k rowKey) (fsm.FinishedContainer, bool) {
	sv, _ := w.views.View().Service(k.service)
	for _, f := range sv.FinishedContainers() {
		if f.Number == k.number && f.Node == w.cfg.Node {
			return f, true
		}
	}
	return fsm.FinishedContainer{}, false
}

// finishedOutputPath returns the file that holds finishedLabel on its first line, followed by the
// container's output.
func (w *Worker) finishedOutputPath(k rowKey) string {
	return filepath.Join(w.cfg.CrashLogDir, fmt.Sprintf("%s-%d.output", k.service, k.number))
}

func finishedLabel(f fsm.FinishedContainer) string {
	return fmt.Sprintf("%d.%d", f.Created, f.Generation)
}

// saveFinishedOutput keeps the output of c if it is a finished container, which is about to be
// removed. It reports whether c has completed.
func (w *Worker) saveFinishedOutput(ctx context.Context, k rowKey, c Container) (completed bool) {
	f, ok := w.finishedHere(k)
	if !ok || versionOf(c) != (rowVersion{f.Created, f.Generation}) {
		return false
	}
	if w.cfg.CrashLogDir == "" || c.State == stateRemoving {
		return !f.Failed
	}
	err := os.MkdirAll(w.cfg.CrashLogDir, 0o700)
	if err == nil {
		err = disk.WriteAtomically(w.finishedOutputPath(k), []byte(finishedLabel(f)+"\n"+w.readTaskOutput(ctx, c)))
	}
	if err = errors.Join(err, w.pruneCrashLogs()); err != nil {
		w.log.Warn("failed to save output of finished container", "service", k.service, "number", k.number, "reason", err)
	}
	return !f.Failed
}

// copyFinishedOutput writes the saved output of a finished container to out, if there is any.
func (w *Worker) copyFinishedOutput(k rowKey, o Output, out io.Writer) (found bool, err error) {
	f, ok := w.finishedHere(k)
	if !ok {
		return false, nil
	}
	content, err := os.ReadFile(w.finishedOutputPath(k))
	if err != nil && !os.IsNotExist(err) {
		return true, fmt.Errorf("read the output of %s: %w", k, err)
	}
	label, text, _ := strings.Cut(string(content), "\n")
	if label != finishedLabel(f) {
		return false, nil
	}
	return true, writeSavedOutput(text, o, out)
}
