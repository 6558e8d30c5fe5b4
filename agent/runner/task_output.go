package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"orch/agent/lib/backoff"
	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
	"orch/fsm"
)

// tailBuffer keeps the lines that have the last crashLogSize bytes written to it.
type tailBuffer struct{ data []byte }

func (b *tailBuffer) Write(p []byte) (int, error) {
	if b.data = append(b.data, p...); len(b.data) > 2*(crashLogSize+engine.MaxLogLine) {
		b.data = append(b.data[:0], b.String()...)
	}
	return len(p), nil
}

func (b *tailBuffer) String() string { return lastBytes(string(b.data), crashLogSize) }

// readTaskOutput returns the tail of a container's output, with timestamps.
func (r *Runner) readTaskOutput(ctx context.Context, c Container) string {
	ctx, cancel := context.WithTimeout(ctx, crashLogTimeout)
	defer cancel()
	var out tailBuffer
	if err := r.engine.Logs(ctx, c.ID, Output{Lines: crashLogLines, Times: true}, &out); err != nil {
		r.log.Warn("failed to read container output", "container", c.Name, "reason", err)
	}
	return out.String()
}

// followTaskOutput reads the output of a container that is about to be stopped and removed. Call
// finish after that.
func (r *Runner) followTaskOutput(ctx context.Context, c Container) (finish func() string) {
	soFar := r.readTaskOutput(ctx, c) // in case the container is gone before the stream opens
	if k, isTask := taskKeyOf(c); isTask {
		r.saveTaskOutput(k, soFar) // for TaskLogs, while the engine removes the container
	}

	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	var out tailBuffer
	go func() {
		defer close(done)
		_ = r.engine.Logs(ctx, c.ID, Output{Lines: crashLogLines, Times: true, Follow: true}, &out)
	}()

	return func() string {
		defer cancel()
		defer time.AfterFunc(crashLogTimeout, cancel).Stop()
		<-done
		if len(out.data) == 0 {
			return soFar
		}
		return out.String()
	}
}

// taskOutputPath returns the file that holds a task's label on its first line, followed by its
// output. The before commands of a service share one file.
func (r *Runner) taskOutputPath(k taskKey) string {
	if k.job != "" {
		return filepath.Join(r.jobOutputDir(), k.service+"."+k.label())
	}
	return filepath.Join(r.cfg.CrashLogDir, k.service+".before")
}

func (r *Runner) saveTaskOutput(k taskKey, text string) {
	if r.cfg.CrashLogDir == "" {
		return
	}
	path := r.taskOutputPath(k)
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		err = disk.WriteAtomically(path, []byte(k.label()+"\n"+text))
	}
	if err = errors.Join(err, r.pruneCrashLogs()); err != nil {
		r.log.Warn("failed to save output of "+k.describe(), "service", k.service, "reason", err)
	}
}

// TaskLogs copies the output of a service's last before command to out, if that ran on this node.
func (r *Runner) TaskLogs(ctx context.Context, service string, o Output, out io.Writer) error {
	sv, _ := r.views.View().Service(service)
	k := currentTask(sv)
	return r.copyTaskOutput(ctx, k, o, out, func(sv fsm.Service) (here, active bool) {
		return currentTask(sv) == k && sv.Task.Node == r.cfg.Node, sv.Task.Phase == fsm.Running
	})
}

// copyTaskOutput copies a task's output from its container or its file. state reports whether the
// task belongs to this node, and whether it has yet to end.
func (r *Runner) copyTaskOutput(ctx context.Context, k taskKey, o Output, out io.Writer, state func(fsm.Service) (here, active bool)) error {
	for {
		sv, _ := r.views.View().Service(k.service)
		if here, active := state(sv); !here {
			return nil
		} else if !active {
			return r.savedTaskOutput(k, o, out)
		}
		found, err := r.taskContainers(ctx, k)
		switch {
		case err != nil:
			return err
		case len(found) > 0 && found[0].State != stateCreated:
			return r.liveTaskOutput(ctx, k, found[0], o, out)
		case !o.Follow || !backoff.Sleep(ctx, taskInterval):
			return r.savedTaskOutput(k, o, out) // its container may just have been removed
		}
	}
}

// liveTaskOutput falls back to the saved output of a command that is being stopped, because Docker
// refuses the logs of a container while it removes it.
func (r *Runner) liveTaskOutput(ctx context.Context, k taskKey, c Container, o Output, out io.Writer) error {
	tracked := &trackingWriter{Writer: out}
	err := r.engine.Logs(ctx, c.ID, o, tracked)
	if _, _, wanted := r.taskState(k); err != nil && (!wanted || r.markedTimedOut(k)) && !tracked.written {
		return r.savedTaskOutput(k, o, out)
	}
	return err
}

// trackingWriter records whether anything was written to it.
type trackingWriter struct {
	io.Writer
	written bool
}

func (t *trackingWriter) Write(p []byte) (int, error) {
	t.written = true
	return t.Writer.Write(p)
}

func (r *Runner) savedTaskOutput(k taskKey, o Output, out io.Writer) error {
	content, err := os.ReadFile(r.taskOutputPath(k))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the output of the %s: %w", k.describe(), err)
	}
	label, text, _ := strings.Cut(string(content), "\n")
	if label != k.label() {
		return nil
	}
	return writeSavedOutput(text, o, out)
}

// writeSavedOutput writes the part of text, whose lines have timestamps, that o selects.
func writeSavedOutput(text string, o Output, out io.Writer) error {
	for line := range strings.Lines(lastLines(text, o.Lines)) {
		timestamp, rest, _ := strings.Cut(line, " ")
		at, err := time.Parse(time.RFC3339Nano, timestamp)
		if err == nil && at.Before(o.Since) {
			continue
		}
		if err == nil && !o.Times {
			line = rest
		}
		if _, err := io.WriteString(out, line); err != nil {
			return err
		}
	}
	return nil
}
