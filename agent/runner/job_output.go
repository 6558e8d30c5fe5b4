package runner

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"orch/agent/lib/disk"
	"orch/fsm"
)

// timedOutSuffix marks the file that exists from the moment that a run is stopped for its timeout.
const timedOutSuffix = ".timed-out"

// jobOutputDir holds the output of the runs that the state lists, in files named SERVICE.LABEL.
func (w *Worker) jobOutputDir() string { return filepath.Join(w.cfg.CrashLogDir, "jobs") }

func (w *Worker) markTimedOut(k taskKey) {
	if w.cfg.CrashLogDir == "" {
		return
	}
	err := errors.Join(os.MkdirAll(w.jobOutputDir(), 0o700), disk.WriteAtomically(w.taskOutputPath(k)+timedOutSuffix, nil))
	if err != nil {
		w.log.Warn("failed to record the timeout of a job", "service", k.service, "job", k.job, "reason", err)
	}
}

func (w *Worker) markedTimedOut(k taskKey) bool {
	_, err := os.Stat(w.taskOutputPath(k) + timedOutSuffix)
	return w.cfg.CrashLogDir != "" && err == nil
}

// sweepJobOutput removes the files of the runs that the state no longer lists. After a failure, the
// next pass tries again.
func (w *Worker) sweepJobOutput() {
	if w.cfg.CrashLogDir == "" {
		return
	}
	files, _ := os.ReadDir(w.jobOutputDir())
	v := w.views.View() // after the listing, so that it has the run of every file
	for _, f := range files {
		service, rest, _ := strings.Cut(f.Name(), ".")
		label, _, _ := strings.Cut(rest, ".")
		k, ok := parseTaskLabel(service, label)
		sv, _ := v.Service(service)
		if _, kept := sv.Job(k.job).Run(k.build); ok && !kept {
			_ = os.Remove(filepath.Join(w.jobOutputDir(), f.Name()))
		}
	}
}

// JobLogs copies the output of a run to out. The caller must know that the run is this node's.
func (w *Worker) JobLogs(ctx context.Context, service, job string, id uint64, o Output, out io.Writer) error {
	k := jobKey(service, job, id)
	return w.copyTaskOutput(ctx, k, o, out, func(sv fsm.Service) (here, active bool) {
		run, known := sv.Job(job).Run(id)
		// A daemon that has just started may not have applied the run yet.
		return true, run.Status.Active() || (!known && w.views.View().Changed < id)
	})
}

// describe names a command in logs and errors.
func (k taskKey) describe() string {
	if k.job == "" {
		return "before command"
	}
	return "job " + k.job
}
