package container_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/root/clitest"
)

func TestExecForwardsInputTerminalAndExitCode(t *testing.T) {
	clitest.ServeActs(t)
	out, err := clitest.Run(t, "exec", "acts/2", "--", "ls", "-la")
	if code := (cli.ExitError{}); !errors.As(err, &code) || code.Code != 7 || out != `acts/2 ["ls" "-la" ""] false 0x0` {
		t.Errorf("exec: error = %v, output = %s; want exit code 7 and the arguments", err, out)
	}
	if out, _ := clitest.Run(t, "run", "acts", "--", "ls"); !strings.HasPrefix(out, `one-off: acts/0 ["ls"`) {
		t.Errorf("run printed %s, want a one-off container", out)
	}
	user := clitest.OpenPseudoTerminal(t)
	if err := unix.IoctlSetWinsize(int(user.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 43, Col: 132}); err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(user, "whoami\n")
	if out, err = clitest.Run(t, "exec", "-it", "acts", "--", "sh"); !strings.Contains(out, `acts/0 ["sh" "whoami\n"] true 132x43`) {
		t.Errorf("exec -it: error = %v, output = %s; want the input and terminal size", err, out)
	}
	for args, want := range map[string]string{"exec acts/x -- ls": "acts/2", "exec -t acts -- ls": "-it"} {
		if _, err := clitest.Run(t, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("orchctl %s: %v, want %s", args, err, want)
		}
	}
}

func TestInterruptedExecDoesNotBlameTheNode(t *testing.T) {
	clitest.ServeActs(t)
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	// Without -p '', the interrupt comes while the project is looked up.
	for flag, want := range map[string]string{"--project=": "interrupted before psql had finished", "-y": "interrupted; nothing was done"} {
		if err := clitest.Execute(ctx, []string{"exec", flag, "acts", "--", "psql"}, io.Discard, io.Discard); err == nil || err.Error() != want {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}
