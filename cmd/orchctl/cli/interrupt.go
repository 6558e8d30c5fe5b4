package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// ErrInterrupted is the cause with which Ctrl-C and SIGTERM end a command's context. It counts as context.Canceled.
var ErrInterrupted error = interruptError{}

type interruptError struct{}

func (interruptError) Error() string { return "interrupted" }
func (interruptError) Unwrap() error { return context.Canceled }

// IsInterrupted reports whether the user has ended ctx, and not a timeout or a lost lock.
func IsInterrupted(ctx context.Context) bool { return errors.Is(context.Cause(ctx), context.Canceled) }

// ExplainInterrupt adds a line to the error of an interrupted command, which says what goes on and what does not.
// That is then the last word, so the result no longer counts as context.Canceled. Other errors stay as they are.
func ExplainInterrupt(ctx context.Context, err error, format string, args ...any) error {
	if err == nil || !IsInterrupted(ctx) {
		return err
	}
	return fmt.Errorf("%v\n%s", err, fmt.Sprintf(format, args...))
}

// PromptInput returns a reader that stops waiting for the user when ctx ends. A read of a terminal cannot be
// canceled, so the last one stays behind until the program exits.
func PromptInput(ctx context.Context, stdin io.Reader) io.Reader {
	if ctx == nil { // a cobra.Command has none until it is executed
		return stdin
	}
	return promptInput{ctx, stdin}
}

type promptInput struct {
	ctx   context.Context
	stdin io.Reader
}

func (p promptInput) Read(b []byte) (int, error) {
	buffer := make([]byte, len(b))
	done := make(chan error, 1)
	go func() {
		n, err := p.stdin.Read(buffer)
		buffer = buffer[:n]
		done <- err
	}()
	select {
	case err := <-done:
		return copy(b, buffer), err
	case <-p.ctx.Done():
		return 0, context.Cause(p.ctx)
	}
}
