package main

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// openPseudoTerminal connects standard input to a new pseudo-terminal and returns the user's end.
func openPseudoTerminal(t *testing.T) *os.File {
	t.Helper()
	user, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { user.Close() })
	if err := unix.IoctlSetPointerInt(int(user.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(user.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	program, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { program.Close() })
	oldStdin := os.Stdin
	os.Stdin = program
	t.Cleanup(func() { os.Stdin = oldStdin })
	return user
}

func TestDeletePromptsOnTerminal(t *testing.T) {
	l := serveActs(t)
	exists := func() bool { _, ok := l.View().Service("acts"); return ok }
	user := openPseudoTerminal(t)
	for _, answer := range []string{"n\n", "\n"} {
		if _, err := user.WriteString(answer); err != nil {
			t.Fatal(err)
		}
		if _, err := runCLI(t, "delete", "acts"); err == nil || !exists() {
			t.Errorf("answer %q: error = %v, want the service to be kept", answer, err)
		}
	}
	if _, err := runCLI(t, "delete", "acts", "--yes"); err != nil {
		t.Error(err)
	}
	if sv, ok := l.View().Service("acts"); ok && !sv.Removing {
		t.Error("delete --yes did not remove the service")
	}
}

func TestApplyFollowsPromptAnswer(t *testing.T) {
	l := serveActs(t)
	user := openPseudoTerminal(t)
	for _, c := range []struct {
		answer, want string
	}{{"n\n", "acts:1"}, {"\n", "acts:1"}, {"yes\n", "acts:2"}} {
		if _, err := user.WriteString(c.answer); err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		err := run(t.Context(), []string{"apply", "-f", "two.yaml"}, &out, &out)
		if actsImage(l) != c.want || (err == nil) != (c.want == "acts:2") || !strings.Contains(out.String(), "[y/N]") {
			t.Errorf("%q: image %s, %v\n%s", c.answer, actsImage(l), err, &out)
		}
	}
}
