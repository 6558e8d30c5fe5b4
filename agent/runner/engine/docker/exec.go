package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"orch/agent/lib/backoff"
	"orch/agent/runner/engine"
)

// Exec runs a command in a running container, with the container's environment and working
// directory. When ctx is done, the command's process group is killed.
func (d *Engine) Exec(ctx context.Context, id string, command []string) (engine.ExecResult, error) {
	var out engine.TailBuffer
	code, killed, err := d.runExec(ctx, id, engine.Session{Command: command, Out: &out, Err: &out})
	if err != nil {
		return engine.ExecResult{}, err
	}
	result := engine.ExecResult{Code: code, Output: out.String(), TimedOut: killed}
	if code != 0 && !killed {
		result.Output = strings.TrimSpace(result.Output + "\n" + d.pidsNote(ctx, id)) // last, because a long reason loses its middle
	}
	return result, nil
}

// runExec runs a command until it exits. killed is true if it had to be killed.
func (d *Engine) runExec(ctx context.Context, id string, s engine.Session) (code int, killed bool, err error) {
	if err := d.connect(ctx); err != nil {
		return 0, false, err
	}

	cli := d.api()
	s.Out = &startFailureWriter{session: s}

	created, err := d.createExec(ctx, id, execOptions(&s))
	if errdefs.IsInvalidArgument(err) { // newer releases of Docker look up the user here, and older ones at the start
		if reason := explainMissingAccount(&s, err.Error()); reason != "" {
			fmt.Fprint(s.Err, reason, lineEnd(&s))
			return engine.ExitCodeNotStarted, false, nil
		}
	}
	if err != nil {
		return 0, false, fmt.Errorf("run a command in %.12s: %w", id, classify(err))
	}
	defer d.ownExecs.Delete(created.ID)

	// Closing the connection ends the command's input, so it stays open until the command is killed.
	attachCtx, detach := context.WithCancel(context.WithoutCancel(ctx))
	defer detach()

	streamDone := make(chan error, 1) // buffered, so that a hung engine blocks only the goroutine
	go func() { streamDone <- startExec(attachCtx, &s, cli, created.ID) }()

	select {
	case err = <-streamDone:
	case <-ctx.Done():
	}
	if err != nil && ctx.Err() == nil {
		if errors.Is(err, errStreamFailed) {
			err = errors.Join(err, d.killExec(cli, id, created.ID, s.User))
		}
		return 0, false, fmt.Errorf("run a command in %.12s: %w", id, classify(err))
	}

	code, exited, err := waitForExec(ctx, cli, created.ID)
	engineFailed := err != nil && ctx.Err() == nil // after a cancellation, the command must still be killed
	if exited || engineFailed {
		return code, false, err
	}
	if err := d.killExec(cli, id, created.ID, s.User); err != nil {
		return 0, true, fmt.Errorf("kill a command in %.12s: %w", id, err)
	}

	return 128 + int(syscall.SIGKILL), true, nil
}

// waitForExec waits for a command that has closed its output to exit.
func waitForExec(ctx context.Context, cli *client.Client, id string) (code int, exited bool, err error) {
	for {
		i, err := cli.ContainerExecInspect(ctx, id)
		if err != nil {
			return 0, false, fmt.Errorf("get exit code of command: %w", classify(err))
		}
		if !i.Running {
			return i.ExitCode, true, nil
		}
		if !backoff.Sleep(ctx, execPollInterval) {
			return 0, false, nil
		}
	}
}

const (
	// execPollInterval is the time between checks of whether a command has started or exited. It is
	// short compared with the 0.1 s that Docker takes to start one.
	execPollInterval = 5 * time.Millisecond
	// execStartTimeout limits the wait for a command to start so that it can be killed.
	execStartTimeout = 2 * time.Second
)
