package container

import (
	"bytes"
	"context"
	"io"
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

	reporting := *session
	reporting.Stderr = progress
	defer await.Report(&reporting, progress.describe)()

	return c.Exec(ctx, o, streams)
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
