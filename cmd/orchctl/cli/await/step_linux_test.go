package await_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/root/clitest"
)

func TestStatusLineNeedsTheTerminalToItself(t *testing.T) {
	t.Setenv("TERM", "xterm")
	for name, tt := range map[string]struct {
		step                func(*cli.Session, string) func()
		isPiped, wantStatus bool
	}{
		"alone":               {step: await.StepNamed, wantStatus: true},
		"in a pipeline":       {step: await.StepNamed, isPiped: true},
		"beside other output": {step: await.StepWithOutput},
	} {
		user := clitest.OpenPseudoTerminal(t)
		terminal := os.Stdin
		session := &cli.Session{Stdout: terminal, Stderr: terminal}
		if tt.isPiped {
			session.Stdout = io.Discard
		}

		synctest.Test(t, func(*testing.T) {
			defer tt.step(session, "copying")()
			time.Sleep(10 * time.Second)
		})

		fmt.Fprint(terminal, "$")
		out, err := bufio.NewReader(user).ReadString('$')
		if err != nil || !strings.Contains(out, "copying") || strings.Contains(out, "\x1b[K") != tt.wantStatus {
			t.Errorf("%s: output = %q, %v; want a status line: %t", name, out, err, tt.wantStatus)
		}
	}
}
