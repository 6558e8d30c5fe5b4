package docker

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

// A one-off container gets its input, returns its exit code or is killed on cancellation, and is
// removed in every case.
func TestDockerRunOnce(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	once := func(ctx context.Context, command ...string) (code int, out, errs string, err error) {
		var o, e strings.Builder
		s := b.Spec(t)
		s.Unpublished, s.Entrypoint, s.Command = true, command[:1], command[1:]
		s.Attach = &engine.Session{In: strings.NewReader("good deeds"), Out: &o, Err: &e}
		code, err = d.RunOnce(ctx, s)
		if list, lerr := b.List(context.WithoutCancel(ctx), s.Labels); lerr != nil || len(list) != 0 {
			t.Errorf("%q leaves %+v, %v", command, list, lerr)
		}
		return code, o.String(), e.String(), err
	}
	if code, out, errs, err := once(t.Context(), b.ProgramPath, "echo"); err != nil || code != 4 ||
		out != "good deeds" || errs != "read 10" {
		t.Errorf("code %d, %v: %q, %q", code, err, out, errs)
	}
	if code, _, errs, err := once(t.Context(), "/no/such/program"); err != nil || code != engine.ExitCodeNotStarted ||
		!strings.Contains(errs, "no such file") {
		t.Errorf("missing program: code %d, %v: %q", code, err, errs)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	if _, _, _, err := once(ctx, b.ProgramPath, "hang"); err == nil {
		t.Error("canceled RunOnce succeeded, want an error")
	}
}

func TestInterruptedOneOffCanBeKept(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	s.Unpublished, s.Entrypoint, s.Command = true, []string{b.ProgramPath}, []string{"hang"}
	s.Attach = &engine.Session{Out: io.Discard, Err: io.Discard}
	s.AfterExit = func(string) bool { return true }

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	ended := make(chan error, 1)
	go func() {
		_, err := d.RunOnce(ctx, s)
		ended <- err
	}()

	state := func() string {
		list, err := b.List(t.Context(), s.Labels)
		if err != nil || len(list) != 1 {
			return fmt.Sprintf("%d containers, error %v", len(list), err)
		}
		return list[0].State
	}
	testutil.WaitFor(t, "the command to run", func() bool { return state() == engine.StateRunning })
	interrupt()

	if err := <-ended; err == nil {
		t.Error("interrupted RunOnce succeeded, want an error")
	}
	if got := state(); got != engine.StateExited {
		t.Errorf("state = %s, want an exited container", got)
	}
}
