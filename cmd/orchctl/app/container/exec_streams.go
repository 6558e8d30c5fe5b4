package container

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
)

// inputMode is the most that a command gets of the user's input.
type inputMode int

const (
	noInput inputMode = iota
	pipedInput
	terminalInput // if standard input and output both are terminals, and otherwise pipedInput
)

// Interact runs a command with the user's input, and with a terminal if the user has one. It returns the exit code.
func Interact(cmd *cobra.Command, session *cli.Session, c *api.Client, o api.ExecRequest) (int, error) {
	return execWithInput(cmd, session, c, o, terminalInput)
}

func execWithInput(cmd *cobra.Command, session *cli.Session, c *api.Client, o api.ExecRequest,
	mode inputMode) (int, error) {
	streams := api.ExecStreams{Out: session.Stdout, Err: session.Stderr}
	if mode == noInput || !isReadable(cmd.InOrStdin()) {
		return execWithProgress(cmd.Context(), session, c, o, streams)
	}

	streams.In = interruptibleInput{cmd.Context(), cmd.InOrStdin()}
	o.Terminal = mode == terminalInput && cli.StdinIsTerminal(cmd) && cli.IsTerminal(session.Stdout)
	if o.Terminal {
		restore, err := attachTerminal(cmd.Context(), &o, &streams)
		if err != nil {
			return 0, err
		}
		defer restore()
	}

	return execWithProgress(cmd.Context(), session, c, o, streams)
}

// isReadable reports whether standard input can have anything for a command. Under nohup, reading it fails. In the
// background of a terminal, as after & or under timeout, the kernel would suspend the process that reads.
func isReadable(stdin io.Reader) bool {
	f, isFile := stdin.(*os.File)
	if !isFile {
		return true
	}

	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	if err == nil && flags&unix.O_ACCMODE == unix.O_WRONLY {
		return false
	}
	if !cli.IsTerminal(f) { // on macOS, a pipe reports a process group too
		return true
	}

	foreground, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP)
	return err != nil || foreground == syscall.Getpgrp()
}

// interruptWait is how long to wait at the end of the input for a signal that may have caused it.
const interruptWait = 200 * time.Millisecond

// interruptibleInput distinguishes an interrupt from the end of the input. Ctrl-C stops every
// process in a pipeline, so the pipe may close just before orchctl has handled its own signal.
type interruptibleInput struct {
	ctx context.Context
	in  io.Reader
}

func (i interruptibleInput) Read(b []byte) (int, error) {
	n, err := i.in.Read(b)
	if err != io.EOF {
		return n, err
	}
	return n, cmp.Or(await.Sleep(i.ctx, interruptWait), io.EOF)
}

// attachTerminal puts the terminal into raw mode and forwards its size. Calling restore undoes
// both.
func attachTerminal(ctx context.Context, o *api.ExecRequest, streams *api.ExecStreams) (restore func(), err error) {
	fd := int(os.Stdin.Fd())
	oldState, err := term.MakeRaw(fd)
	if err != nil {
		return nil, fmt.Errorf("set the terminal to raw mode: %w", err)
	}

	size := func() api.ExecSize {
		w, h, err := term.GetSize(fd)
		if err != nil {
			return api.ExecSize{}
		}
		return api.ExecSize{Width: uint(w), Height: uint(h)}
	}

	o.Size = size()
	ctx, cancel := context.WithCancel(ctx)
	changed, resized := make(chan os.Signal, 1), make(chan api.ExecSize)
	signal.Notify(changed, syscall.SIGWINCH)

	go func() {
		for {
			select {
			case <-changed:
				select {
				case resized <- size():
				case <-ctx.Done():
				}
			case <-ctx.Done():
				return
			}
		}
	}()

	streams.Resized = resized
	return func() {
		signal.Stop(changed)
		cancel()
		term.Restore(fd, oldState)
	}, nil
}
