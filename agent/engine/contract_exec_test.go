package engine

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/local"
)

func testExecReturnsResult(t *testing.T, b engineFixture) {
	s := b.spec(t)
	c := b.run(t, s)
	for arg, code := range map[string]int{"0": 0, "3": 3} {
		got, err := b.Exec(t.Context(), c.ID, []string{b.programPath, arg})
		if err != nil || got.Code != code || got.Late || got.Output != arg+" of "+s.Name+" in /" {
			t.Errorf("%s: %+v, %v", arg, got, err)
		}
	}
	if got, err := b.Exec(t.Context(), c.ID, []string{"/no/such/program"}); err != nil || got.Code == 0 || !strings.Contains(got.Output, "no such file") {
		t.Errorf("a program that is not there: %+v, %v", got, err)
	}
	if _, err := b.Exec(t.Context(), "no-such-container", []string{b.programPath, "0"}); !errors.Is(err, ErrNotFound) {
		t.Errorf("in no container: %v", err)
	}
}

// testHungExecIsKilled: neither the command is left behind nor what it has begun.
func testHungExecIsKilled(t *testing.T, b engineFixture) {
	s := b.spec(t)
	c := b.run(t, s)
	waitForHello(t, s.addr(), s.Name)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		defer cancel()
		limit := time.Now().Add(10 * time.Second)
		for len(execProcesses(s.Name)) < 2 && time.Now().Before(limit) {
			<-time.After(5 * time.Millisecond)
		}
	}()
	got, err := b.Exec(ctx, c.ID, []string{b.programPath, "hang"})
	if err != nil || !got.Late || got.Code == 0 || !strings.HasPrefix(got.Output, "hang of "+s.Name) {
		t.Errorf("%+v, %v", got, err)
	}
	local.Until(t, "the end of the command and its child", func() bool { return len(execProcesses(s.Name)) == 0 })
	waitForHello(t, s.addr(), s.Name)
}

// execProcesses are the processes with an argument in the environment of a container.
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

// testAttachStreamsInput hears its input and says how it ended.
func testAttachStreamsInput(t *testing.T, b engineFixture) {
	s := b.spec(t)
	c := b.run(t, s)
	var out, errs strings.Builder
	code, err := b.Attach(t.Context(), c.ID, Session{Command: []string{b.programPath, "echo"}, In: strings.NewReader("good deeds"), Out: &out, Err: &errs})
	if err != nil || code != 4 || out.String() != "good deeds" || errs.String() != "heard 10" {
		t.Errorf("code %d, %v: %q, %q", code, err, out.String(), errs.String())
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		defer cancel()
		limit := time.Now().Add(10 * time.Second)
		for len(execProcesses(s.Name)) < 2 && time.Now().Before(limit) {
			<-time.After(5 * time.Millisecond)
		}
	}()
	if code, err := b.Attach(ctx, c.ID, Session{Command: []string{b.programPath, "hang"}, Out: &out, Err: &errs}); code == 0 {
		t.Errorf("one that nobody waits for ends with %d, %v", code, err)
	}
	local.Until(t, "the end of the command and its child", func() bool { return len(execProcesses(s.Name)) == 0 })
}
