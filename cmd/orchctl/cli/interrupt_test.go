package cli

import (
	"context"
	"io"
	"testing"

	"github.com/spf13/cobra"
)

func TestInterruptEndsAPrompt(t *testing.T) {
	stdin, user := io.Pipe()
	defer user.Close()
	ctx, interrupt := context.WithCancelCause(t.Context())
	interrupt(ErrInterrupted)
	cmd := &cobra.Command{}
	cmd.SetIn(stdin)
	cmd.SetContext(ctx)
	err := (&Session{Stderr: io.Discard}).AskConfirmation(cmd, "Remove?")
	if err == nil || err.Error() != "nothing was done" {
		t.Errorf("error = %v, want that nothing was done", err)
	}
}
