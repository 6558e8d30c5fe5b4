package docker

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

// withShell gives a container this host's programs, and a directory at /shared that it returns.
func withShell(t *testing.T, s *engine.Spec) (shared string) {
	t.Helper()
	for _, dir := range []string{"/usr", "/bin", "/lib", "/lib64"} {
		if source, err := filepath.EvalSymlinks(dir); err == nil {
			s.Mounts = append(s.Mounts, engine.Mount{Source: source, Target: dir, MustExist: true, ReadOnly: true})
		}
	}
	shared = t.TempDir()
	mustAll(t, os.Chmod(shared, 0o777))
	s.Mounts = append(s.Mounts, engine.Mount{Source: shared, Target: "/shared", MustExist: true})
	return shared
}

// processesIn returns the state and name of each process in a container, with the zombies that
// docker top leaves out.
func processesIn(t *testing.T, d *Engine, id string) string {
	t.Helper()
	result, err := d.Exec(t.Context(), id, []string{"sh", "-c",
		`for f in /proc/[0-9]*/stat; do read pid name state rest < $f && [ $pid != $$ ] && echo $name; done; true`})
	mustAll(t, err)
	return strings.Join(strings.Fields(result.Output), " ")
}

// The test service does not reap orphans, so each one that a kill leaves to it stays as a zombie.
func TestKilledCommandLeavesNoOrphans(t *testing.T) {
	if os.Geteuid() != 0 {
		testutil.Missing(t, "only root may stop the processes of a container")
	}
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	shared := withShell(t, &s)
	const script = "sleep 600 | sh -c 'sleep 601 | sleep 602; true'\n: > /shared/went-on\nmv /shared/script /shared/went-on\n"
	mustAll(t, os.WriteFile(filepath.Join(shared, "script"), []byte(script), 0o644))
	c := b.MustRun(t, s)
	for name, session := range map[string]engine.Session{
		"sh -c":               {Command: []string{"sh", "-c", script}},
		"sh script":           {Command: []string{"sh", "/shared/script"}},
		"bash script":         {Command: []string{"bash", "/shared/script"}},
		"bash, in a terminal": {Command: []string{"bash", "--norc"}, Terminal: true},
	} {
		in, keys := io.Pipe()
		session.In, session.Out, session.Err = io.MultiReader(strings.NewReader(script), in), io.Discard, io.Discard
		ctx, interrupt := context.WithCancel(t.Context())
		exited := make(chan error, 1)
		go func() {
			_, err := d.Attach(ctx, c.ID, session)
			exited <- err
		}()
		testutil.WaitFor(t, "three sleeping processes", func() bool { return strings.Count(processesIn(t, d, c.ID), "(sleep)") == 3 })
		interrupt()
		mustAll(t, <-exited, keys.Close())
		if left := processesIn(t, d, c.ID); strings.Contains(left, "(sleep)") {
			t.Fatalf("%s: the container has %s, want no child of the command", name, left)
		}
		testutil.WaitFor(t, "the end of the shell", func() bool { return processesIn(t, d, c.ID) == "(served)" })
		enginetest.WantEntries(t, shared, "script")
	}
}

func TestInterruptedInputIsNotSeenAsEOF(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	s.Init = true
	shared := withShell(t, &s)
	c := b.MustRun(t, s)
	command := []string{"sh", "-c", "cat > /shared/part && : > /shared/complete"}
	once := s
	once.Name, once.Unpublished, once.Entrypoint = s.Name+"-once", true, command
	for name, attach := range map[string]func(context.Context, engine.Session) (int, error){
		"exec": func(ctx context.Context, session engine.Session) (int, error) { return d.Attach(ctx, c.ID, session) },
		"run": func(ctx context.Context, session engine.Session) (int, error) {
			once.Attach = &session
			return d.RunOnce(ctx, once)
		},
	} {
		for _, fault := range []string{"cancelled", "unreadable"} {
			in, feed := io.Pipe()
			ctx, cancel := context.WithCancel(t.Context())
			succeeded := make(chan bool, 1)
			go func() {
				code, err := attach(ctx, engine.Session{Command: command,
					In:  io.MultiReader(strings.NewReader("half"), in),
					Out: io.Discard, Err: io.Discard})
				succeeded <- code == 0 && err == nil
			}()
			testutil.WaitFor(t, "the first part", func() bool { got, _ := os.ReadFile(filepath.Join(shared, "part")); return string(got) == "half" })
			if fault == "cancelled" {
				cancel()
			} else {
				feed.CloseWithError(errors.New("connection reset"))
			}
			if <-succeeded {
				t.Errorf("%s, %s: it succeeded, want a failure", name, fault)
			}
			cancel()
			feed.Close()
			testutil.WaitFor(t, "the end of the command", func() bool { return processesIn(t, d, c.ID) == "(docker-init) (served)" })
			if os.Remove(filepath.Join(shared, "complete")) == nil {
				t.Errorf("%s, %s: the command treated partial input as complete", name, fault)
			}
			mustAll(t, os.Remove(filepath.Join(shared, "part")))
		}
	}
}
