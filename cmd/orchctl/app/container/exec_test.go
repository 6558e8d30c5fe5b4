package container

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestPipeClosedByCtrlCIsNotTheEndOfInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if got, err := io.ReadAll(interruptibleInput{t.Context(), strings.NewReader("all")}); string(got) != "all" || err != nil {
			t.Errorf("without a signal: read %q, %v; want all of it", got, err)
		}
		ctx, interrupt := context.WithCancel(t.Context())
		time.AfterFunc(interruptWait/2, interrupt)
		if _, err := io.ReadAll(interruptibleInput{ctx, strings.NewReader("part")}); !errors.Is(err, context.Canceled) {
			t.Errorf("with a signal just after the pipe closed: %v, want %v", err, context.Canceled)
		}
	})
}

func TestStartProgressSuitsARawTerminalAndEndsWithTheStart(t *testing.T) {
	var out strings.Builder
	progress := &startProgress{out: &out, isRaw: true}
	progress.set("pulling")
	io.WriteString(progress, "in time\n")
	progress.set("")
	io.WriteString(progress, "too late\n")

	if want := "in time\r\n"; out.String() != want {
		t.Errorf("output = %q, want %q", &out, want)
	}
}

func TestCtrlCInARawTerminalInterruptsOnlyTheStart(t *testing.T) {
	for _, tt := range []struct {
		waitsFor, typed string
		want            error
	}{
		{"pulling", "ls\x03", errStartInterrupted},
		{"pulling", "ls\r", nil},
		{"", "\x03", nil},
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		in := rawInput{in: strings.NewReader(tt.typed), progress: &startProgress{text: tt.waitsFor}, cancel: cancel}

		sent, _ := io.ReadAll(in)
		if got := context.Cause(ctx); got != tt.want || string(sent) != tt.typed {
			t.Errorf("%q while waiting for %q: sent %q, cause = %v; want %v", tt.typed, tt.waitsFor, sent, got, tt.want)
		}
	}
}
