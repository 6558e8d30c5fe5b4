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
