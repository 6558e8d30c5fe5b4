package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/agent/runner/exec"
	"orch/fsm"
	"orch/fsm/appspec"
)

// backupCommands runs the commands of backup.dump and backup.verify in this node's containers.
type backupCommands struct {
	engine    Engine
	clusterID func() string
	unseal    func(appspec.Spec) (appspec.Spec, error)
}

// runDump runs a volume's backup.dump in a container on this node, and copies its output to stdout.
// After an error, what was written must be discarded.
func (nv *Volumes) runDump(ctx context.Context, key string, stdout io.Writer) error {
	v := nv.views.Committed()
	rows := v.DumpRows(key)
	i := slices.IndexFunc(rows, func(row fsm.Container) bool { return row.Node == nv.Store.Node })
	if i < 0 {
		return fmt.Errorf("%w: %s has no healthy and ready container for the dump of %s", fsm.ErrNoSuchRow, nv.Store.Node, key)
	}
	for _, r := range v.RowVolumes(rows[i]) { // the container may run on a directory that went back in time
		if err := nv.Store.CheckCount(v.ClusterID, r); err != nil {
			return fmt.Errorf("volume %s: %w", r.Key, err)
		}
	}
	// The container may be paused for the copy of another volume.
	if err := nv.Runner.AwaitThaw(ctx, runner.Name(nv.commands.clusterID(), rows[i])); err != nil {
		return err
	}
	sv, volume, _ := v.BackupOwner(key)
	return nv.commands.dump(ctx, rows[i], sv, volume.Backup.Dump, stdout)
}

// dump runs a command of the service's spec in a row's container.
func (b backupCommands) dump(ctx context.Context, row fsm.Container, sv fsm.Service, command []string, stdout io.Writer) error {
	spec, err := exec.UnsealArguments(sv.Spec, b.unseal)
	if err != nil {
		return err
	}

	redact, stalls := b.redactor(sv), &stallDetector{to: stdout}
	out, stderr := &dumpOutput{to: stalls}, &outputTail{}
	code, err := b.engine.Attach(ctx, runner.Name(b.clusterID(), row), engine.Session{Command: spec.ExpandSecrets(command), Out: out, Err: stderr})
	what := fmt.Sprintf("the dump in %s/%d", row.Service, row.Number)
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("%s was stopped: %w", what, context.Cause(ctx))
	case out.err != nil:
		return fmt.Errorf("store %s: %w", what, out.err)
	case err != nil:
		return fmt.Errorf("%s failed: %s", what, redact(err.Error()))
	case code != 0:
		return errors.New(stderr.explain(redact, what+" "+describeExit(code)))
	case out.bytes == 0:
		return errors.New(stderr.explain(redact, what+" wrote nothing to its standard output"))
	case stalls.mayBeCutOff():
		return fmt.Errorf("%s may be incomplete: its end was stored at less than 1 MB/s, and Docker drops output that waits; check the network and the target's disk", what)
	}

	return nil
}

// redactor returns a function that hides the secrets of sv in the output of its commands.
func (b backupCommands) redactor(sv fsm.Service) func(string) string {
	return func(text string) string { return sv.RedactSecrets(text, b.unseal) }
}

// killedCode is the exit code after SIGKILL.
const killedCode = 137

func describeExit(code int) string {
	switch code {
	case 126, 127: // Docker writes its explanation to stdout, which is not shown
		return fmt.Sprintf("exited with code %d (a program is missing or not executable)", code)
	case killedCode:
		return "was killed (out of memory, or its container stopped)"
	}
	return fmt.Sprintf("exited with code %d", code)
}

// dumpOutput counts what a dump writes, and tells a failed write from a failed command.
type dumpOutput struct {
	to    io.Writer
	bytes int64
	err   error
}

func (d *dumpOutput) Write(b []byte) (int, error) {
	n, err := d.to.Write(b)
	d.bytes, d.err = d.bytes+int64(n), err
	return n, err
}

// maxOutputTail is far more than fits in a reason, so that the start of the tail, which may be part
// of a secret, is never shown.
const maxOutputTail = 16 << 10

// outputTail keeps the end of a command's output.
type outputTail struct {
	mu   sync.Mutex
	kept []byte
}

func (t *outputTail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.kept = append(t.kept, b...)
	if over := len(t.kept) - maxOutputTail; over > 0 {
		t.kept = append(t.kept[:0], t.kept[over:]...)
	}
	return len(b), nil
}

// explain returns failure and as much of the end of the output as fits in a reason, on one line.
func (t *outputTail) explain(redact func(string) string, failure string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	output := strings.Join(strings.Fields(redact(string(t.kept))), " ")
	if output == "" {
		return failure
	}
	const gap = "…"
	if room := max(0, fsm.MaxReason-len(failure+": "+gap)); len(output) > room {
		output = gap + output[len(output)-room:]
	}
	return failure + ": " + strings.ToValidUTF8(output, "")
}
