package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestExecForwardsInputTerminalAndExitCode gives a command what is typed and its terminal, and ends as it does.
func TestExecForwardsInputTerminalAndExitCode(t *testing.T) {
	serveActs(t)
	out, err := runCLI(t, "exec", "acts/2", "--", "ls", "-la")
	if code := (exitError{}); !errors.As(err, &code) || code.code != 7 || out != `acts/2 ["ls" "-la" ""] false 0x0` {
		t.Errorf("%v; it says %s", err, out)
	}
	if out, _ := runCLI(t, "run", "acts", "--", "ls"); !strings.HasPrefix(out, `alone: acts/0 ["ls"`) {
		t.Errorf("in a container of its own it says %s", out)
	}
	user := openPseudoTerminal(t)
	if err := unix.IoctlSetWinsize(int(user.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 43, Col: 132}); err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(user, "whoami\n")
	if out, err = runCLI(t, "exec", "-it", "acts", "--", "sh"); !strings.Contains(out, `acts/0 ["sh" "whoami\n"] true 132x43`) {
		t.Errorf("%v; it says %s", err, out)
	}
	for args, want := range map[string]string{"exec acts/x -- ls": "acts/2", "exec -t acts -- ls": "-it"} {
		if _, err := runCLI(t, strings.Fields(args)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("orchctl %s: %v, want %s", args, err, want)
		}
	}
}
