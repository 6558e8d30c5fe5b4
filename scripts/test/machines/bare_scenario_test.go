package machines_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// commandTimeout is for one script, or one wait.
const commandTimeout = 20 * time.Minute

// bareScenario runs scripts on machines that start without orch, and on a client, by host name.
type bareScenario struct{ *scenario }

// newBareScenario boots n machines and a client, and removes them when the test ends.
func newBareScenario(t *testing.T, name, deb string, n int) *bareScenario {
	ctx, start := testutil.InterruptibleContext(t), time.Now()
	lab, err := machines.UpBare(ctx, fmt.Sprint(name, os.Getpid()), "../../..", deb, n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, m := range lab.Machines {
			if t.Failed() {
				out, _ := m.Exec(context.Background(), "orchctl status; orchctl ps; orchctl events | tail -n 40") // it may have no orch
				t.Logf("%s:\n%s\n%s", m.Name, out, m.Log(context.Background()))
			}
		}
		if err := machines.Down(context.Background(), lab.Name); err != nil {
			t.Error(err)
		}
	})
	if deadline, ok := t.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-2*time.Minute)) // leaves time for the cleanup
		t.Cleanup(cancel)
	}
	return &bareScenario{&scenario{Lab: lab, t: t, ctx: ctx, start: start}}
}

func (s *bareScenario) machine(host string) *machines.Machine {
	s.t.Helper()
	for _, m := range s.Machines {
		if m.Instance == host {
			return m
		}
	}
	s.t.Fatalf("the lab has no machine %q", host)
	return nil
}

func (s *bareScenario) command(ctx context.Context, host, script string) *exec.Cmd {
	return exec.CommandContext(ctx, "docker", "exec", "-i", s.Name+"-"+host, "bash", "-eo", "pipefail", "-c", script)
}

// run logs and returns the output of a script that must succeed. The test goes on if the output
// lacks one of want.
func (s *bareScenario) run(host, script string, want ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, commandTimeout)
	defer cancel()
	out, err := s.command(ctx, host, script).CombinedOutput()
	s.logProgress(fmt.Sprintf("%s$ %s\n%s", host, script, out))
	s.must(err)
	for _, text := range want {
		if !strings.Contains(string(out), text) {
			s.t.Errorf("the output lacks %q", text)
		}
	}
	return testcluster.WithoutSlowRequests(string(out))
}

// eventually repeats a script until it succeeds, and returns its output.
func (s *bareScenario) eventually(host, script string) string {
	s.t.Helper()
	return s.run(host, "until out=$("+script+" 2>&1); do [ $SECONDS -lt 600 ] || { echo \"$out\"; exit 1; }; sleep 2; done; echo \"$out\"")
}
