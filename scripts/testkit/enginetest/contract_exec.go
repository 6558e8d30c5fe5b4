package enginetest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

func testExecReturnsResult(t *testing.T, b Fixture) {
	s := b.Spec(t)
	c := b.MustRun(t, s)
	for arg, code := range map[string]int{"0": 0, "3": 3} {
		got, err := b.Exec(t.Context(), c.ID, []string{b.ProgramPath, arg})
		if err != nil || got.Code != code || got.TimedOut || got.Output != arg+" of "+s.Name+" in /" {
			t.Errorf("%s: %+v, %v", arg, got, err)
		}
	}
	if got, err := b.Exec(t.Context(), c.ID, []string{"/no/such/program"}); err != nil || got.Code == 0 ||
		!strings.Contains(got.Output, "no such file") {
		t.Errorf("missing program: got %+v, %v; want a failure that names the cause", got, err)
	}
	if _, err := b.Exec(t.Context(), "no-such-container", []string{b.ProgramPath, "0"}); !errors.Is(err,
		engine.ErrNotFound) {
		t.Errorf("missing container: err = %v, want ErrNotFound", err)
	}
}

// testHungExecIsKilled checks that neither the command nor its child is left behind.
func testHungExecIsKilled(t *testing.T, b Fixture) {
	s := b.Spec(t)
	c := b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var got engine.ExecResult
	var err error
	var execing sync.WaitGroup
	execing.Go(func() { got, err = b.Exec(ctx, c.ID, []string{b.ProgramPath, "hang"}) })
	testutil.WaitFor(t, "the start of the command and its child", func() bool { return len(execProcesses(s.Name)) >= 2 })
	cancel()
	execing.Wait()
	if err != nil || !got.TimedOut || got.Code == 0 || !strings.HasPrefix(got.Output, "hang of "+s.Name) {
		t.Errorf("Exec = %+v, %v; want it killed, with its output", got, err)
	}
	testutil.WaitFor(t, "the end of the command and its child", func() bool { return len(execProcesses(s.Name)) == 0 })
	WaitForHello(t, HostAddr(s), s.Name)
}

// execProcesses returns the processes that have a container's environment and at least one
// argument.
func execProcesses(name string) (found []string) {
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range all {
		env, _ := os.ReadFile(dir + "/environ")
		args, _ := os.ReadFile(dir + "/cmdline")
		if strings.Contains(string(env), "WHO="+name+"\x00") && strings.Count(string(args), "\x00") > 1 {
			found = append(found, dir)
		}
	}
	return found
}

// testAttachStreamsInput checks that an attached command gets its input, returns its exit code, and
// is killed on cancellation.
func testAttachStreamsInput(t *testing.T, b Fixture) {
	s := b.Spec(t)
	c := b.MustRun(t, s)
	var out, errs strings.Builder
	code, err := b.Attach(t.Context(), c.ID, engine.Session{Command: []string{b.ProgramPath, "echo"},
		In: strings.NewReader("good deeds"), Out: &out, Err: &errs})
	if err != nil || code != 4 || out.String() != "good deeds" || errs.String() != "read 10" {
		t.Errorf("code %d, %v: %q, %q", code, err, out.String(), errs.String())
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var execing sync.WaitGroup
	execing.Go(func() {
		code, err = b.Attach(ctx, c.ID, engine.Session{Command: []string{b.ProgramPath, "hang"}, Out: &out, Err: &errs})
	})
	testutil.WaitFor(t, "the start of the command and its child", func() bool { return len(execProcesses(s.Name)) >= 2 })
	cancel()
	if execing.Wait(); code == 0 {
		t.Errorf("canceled Attach = %d, %v; want a nonzero exit code", code, err)
	}
	testutil.WaitFor(t, "the end of the command and its child", func() bool { return len(execProcesses(s.Name)) == 0 })
}

// testAttachWithTerminalAndOverrides knows the terminal by the carriage return that it adds to a line.
func testAttachWithTerminalAndOverrides(t *testing.T, b Fixture) {
	c := b.MustRun(t, b.Spec(t))
	var out strings.Builder
	code, err := b.Attach(t.Context(), c.ID, engine.Session{Command: []string{b.ProgramPath, "5"}, Terminal: true,
		Env: []string{"WHO=first", "WHO=last"}, WorkingDir: "/dev", Out: &out, Err: &out,
		OnStart: func() { out.WriteString("started: ") }})
	if want := "started: 5 of last in /dev\r\n"; err != nil || code != 5 || out.String() != want {
		t.Errorf("code %d, %v: %q; want code 5 and %q", code, err, out.String(), want)
	}
}
