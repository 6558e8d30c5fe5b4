package logs

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/runner"
	"orch/fsm"
)

func TestLogLinesAreNotInterleaved(t *testing.T) {
	var out bytes.Buffer
	lines := &lineWriter{w: &out}
	a, b := lines.prefixed("acts/1 | "), lines.prefixed("acts/2 | ")
	for _, w := range []struct {
		to   *prefixWriter
		text string
	}{{a, "one\ntw"}, {b, "three\n"}, {a, "o\n"}, {b, "end"}} {
		if _, err := w.to.Write([]byte(w.text)); err != nil {
			t.Fatal(err)
		}
	}
	a.flush()
	b.flush()
	if got, want := out.String(), "acts/1 | one\nacts/2 | three\nacts/1 | two\nacts/2 | end\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// engineWithoutContainers is an engine before it has created a row's container.
type engineWithoutContainers struct{ runner.Engine }

func (engineWithoutContainers) List(context.Context, map[string]string) ([]runner.Container, error) {
	return nil, nil
}

// orchctl fails if a stream reports an error, which must mean that output is missing.
func TestLogsOfAPendingContainerAreNoFailure(t *testing.T) {
	cfg := runner.Config{Node: "n1", ClusterID: func() string { return "c1" }}
	s := &Service{Self: "n1", Runner: runner.New(cfg, fsm.NewStore(), nil, engineWithoutContainers{})}
	var out bytes.Buffer
	err := s.rowLogs(t.Context(), api.LogQuery{Service: "acts"}, fsm.Container{Service: "acts", Number: 1, Node: "n1"}, &lineWriter{w: &out})
	if want := "orchd: no such container on this node: acts/1"; err != nil || !strings.HasPrefix(out.String(), want) {
		t.Errorf("error = %v, output = %q; want only the note %q", err, &out, want)
	}
}

// A line from another node arrives in many writes.
func TestLongLineOfAnotherNodeStaysWhole(t *testing.T) {
	var out bytes.Buffer
	lines := &lineWriter{w: &out}
	remote, long := lines.prefixed(""), "acts/1 | "+strings.Repeat("x", 1<<20)
	remote.Write([]byte(long))
	lines.prefixed("acts/2 | ").Write([]byte("short\n"))
	remote.Write([]byte("\n"))
	if got := out.String(); got != "acts/2 | short\n"+long+"\n" {
		t.Errorf("output = %.40q (%d bytes), want the short line and then the long one", got, len(got))
	}
}
