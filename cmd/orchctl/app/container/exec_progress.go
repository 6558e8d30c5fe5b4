package container

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
)

// execWithProgress runs a command, and says what a slow start waits for.
func execWithProgress(ctx context.Context, session *cli.Session, c *api.Client, o api.ExecRequest,
	streams api.ExecStreams) (int, error) {
	progress := &startProgress{out: session.Stderr, isRaw: o.Terminal && cli.IsTerminal(session.Stderr)}
	streams.OnWait = progress.set

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if o.Terminal {
		streams.In = rawInput{in: streams.In, progress: progress, cancel: cancel}
	}

	reporting := *session
	reporting.Stderr, reporting.RunsProgram = progress, true
	defer await.Report(&reporting, progress.describe)()

	code, err := c.Exec(ctx, o, streams)
	if err != nil && errors.Is(context.Cause(ctx), errStartInterrupted) {
		err = errStartInterrupted
	}
	return code, err
}

var errStartInterrupted = errors.New("interrupted while the command was starting")

// rawInput ends the wait for a start at Ctrl-C, which a terminal in raw mode sends as a byte instead of a signal.
type rawInput struct {
	in       io.Reader
	progress *startProgress
	cancel   context.CancelCauseFunc
}

func (r rawInput) Read(b []byte) (int, error) {
	const ctrlC = 3

	n, err := r.in.Read(b)
	if r.progress.describe() != "" && slices.Contains(b[:n], ctrlC) {
		r.cancel(errStartInterrupted)
	}
	return n, err
}

// startProgress is what a command's start waits for. It writes reports only during that wait, so that none lands in
// the command's output.
type startProgress struct {
	out   io.Writer
	isRaw bool // out is a terminal in raw mode

	mu   sync.Mutex
	text string
}

func (p *startProgress) set(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.text = text
}

func (p *startProgress) describe() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.text
}

func (p *startProgress) Write(report []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.text == "" { // the command has started since describe was called
		return len(report), nil
	}

	lines := report
	if p.isRaw {
		lines = bytes.ReplaceAll(report, []byte("\n"), []byte("\r\n"))
	}
	_, err := p.out.Write(lines)
	return len(report), err
}
