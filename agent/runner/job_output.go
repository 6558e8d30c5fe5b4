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
func (r *Runner) jobOutputDir() string { return filepath.Join(r.cfg.CrashLogDir, "jobs") }

func (r *Runner) markTimedOut(k taskKey) {
	if r.cfg.CrashLogDir == "" {
		return
	}
	err := errors.Join(os.MkdirAll(r.jobOutputDir(), 0o700), disk.WriteAtomically(r.taskOutputPath(k)+timedOutSuffix, nil))
	if err != nil {
		r.log.Warn("failed to record the timeout of a job", "service", k.service, "job", k.job, "reason", err)
	}
}

func (r *Runner) markedTimedOut(k taskKey) bool {
	_, err := os.Stat(r.taskOutputPath(k) + timedOutSuffix)
	return r.cfg.CrashLogDir != "" && err == nil
}

// sweepJobOutput removes the files of the runs that the state no longer lists. After a failure, the
// next pass tries again.
func (r *Runner) sweepJobOutput() {
	if r.cfg.CrashLogDir == "" {
		return
	}
	files, _ := os.ReadDir(r.jobOutputDir())
	v := r.views.View() // after the listing, so that it has the run of every file
	for _, f := range files {
		service, rest, _ := strings.Cut(f.Name(), ".")
		label, _, _ := strings.Cut(rest, ".")
		k, ok := parseTaskLabel(service, label)
		sv, _ := v.Service(service)
		if _, kept := sv.Job(k.job).Run(k.build); ok && !kept {
			_ = os.Remove(filepath.Join(r.jobOutputDir(), f.Name()))
		}
	}
}

// JobLogs copies the output of a run to out. The caller must know that the run is this node's.
func (r *Runner) JobLogs(ctx context.Context, service, job string, id uint64, o Output, out io.Writer) error {
	k := jobKey(service, job, id)
	return r.copyTaskOutput(ctx, k, o, out, func(sv fsm.Service) (here, active bool) {
		run, known := sv.Job(job).Run(id)
		// A daemon that has just started may not have applied the run yet.
		return true, run.Status.Active() || (!known && r.views.View().Changed < id)
	})
}

// describe names a command in logs and errors.
func (k taskKey) describe() string {
	if k.job == "" {
		return "before command"
	}
	return "job " + k.job
}
