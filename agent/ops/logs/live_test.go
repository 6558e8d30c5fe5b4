package logs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"orch/agent/api"
	"orch/agent/ops/logs/archive"
	"orch/agent/runner/engine"
	"orch/agent/runner/engine/process"
	"orch/scripts/testkit/testutil"
)

var webLabels = map[string]string{"orch.service": "web", "orch.number": "1", "orch.service-added": "10", "orch.revision": "2"}

type engineFunc func(io.Writer) error

func (f engineFunc) Logs(_ context.Context, _ string, _ engine.Output, w io.Writer) error {
	return f(w)
}

func TestLastLinesAreThoseOfTheRunningContainer(t *testing.T) {
	f := newSearchFixture(t)
	f.cfg.Containers = func(context.Context) ([]engine.Container, error) { // it was a spare while the others ran
		return []engine.Container{{ID: "spare", State: "running", Labels: webLabels, Created: second(0)}}, nil
	}
	f.cfg.Engine = engineFunc(func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s 30\n%s 31\n", archive.Stamp(second(30)), archive.Stamp(second(31)))
		return err
	})
	if got, err := f.search(api.LogSearch{Sources: []string{"web/1"}, Tail: 3}); got != "8 30 31" || err != nil {
		t.Errorf("last lines = %q, %v; want 8 30 31", got, err)
	}
}

func TestOutputOfAProcessIsFollowedAndKept(t *testing.T) {
	script := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(script, []byte("#!/bin/sh\necho one\necho two\nexec /bin/sleep 600\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	eng, err := process.Open(process.Config{Dir: t.TempDir(), Binaries: map[string]string{"script": "/bin/sh"}, KeepUser: true})
	if err != nil {
		t.Fatal(err)
	}
	defer eng.Close()
	cfg := newSearchFixture(t).cfg
	cfg.Dir, cfg.Timed, cfg.Engine = t.TempDir(), false, eng
	cfg.Containers = func(ctx context.Context) ([]engine.Container, error) { return eng.List(ctx, nil) }
	f := searchFixture{History: NewHistory(cfg)}
	eng.BeforeRemoval(f.Keep)
	addr, _ := net.ResolveTCPAddr("tcp", testutil.ReserveAddr())
	c, err := eng.Run(t.Context(), engine.Spec{
		Name: "web", Image: "script", Command: []string{script}, Labels: webLabels, HostIP: addr.IP.String(), HostPort: addr.Port, ContainerPort: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer eng.Kill(context.Background(), c.ID)

	q := api.LogSearch{Sources: []string{"web"}, Tail: 5}
	testutil.WaitFor(t, "the output", func() bool {
		got, _ := f.search(q)
		return got == "one two"
	})
	var followed []string
	err = f.SearchLogs(t.Context(), api.LogSearch{Sources: q.Sources, Tail: 1, Follow: true}, nil, func(e api.LogEntry) error {
		if followed = append(followed, e.Line); e.Notice != api.LogFollowing {
			return errReaderDone
		}
		return nil
	})
	if !errors.Is(err, errReaderDone) || !slices.Equal(followed, []string{"", "two"}) {
		t.Errorf("followed %q, %v; want only the last line", followed, err)
	}
	if err := eng.Kill(t.Context(), c.ID); err != nil {
		t.Fatal(err)
	}
	if got, err := f.search(q); got != "one two" || err != nil {
		t.Errorf("after the removal: %q, %v; want both lines", got, err)
	}
}
