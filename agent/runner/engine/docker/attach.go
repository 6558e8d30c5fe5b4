package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"

	"orch/agent/runner/engine"
)

// Attach runs an interactive command in a running container and returns its exit code. The command
// is killed when ctx is done.
func (d *Engine) Attach(ctx context.Context, id string, s engine.Session) (code int, err error) {
	code, _, err = d.runExec(ctx, id, s)
	return code, err
}

func execOptions(s *engine.Session) container.ExecOptions {
	o := container.ExecOptions{Cmd: s.Command, User: s.User, Env: s.Environment(nil), WorkingDir: s.WorkingDir,
		Tty: s.Terminal, AttachStdin: s.In != nil, AttachStdout: true, AttachStderr: true}
	if s.Terminal && s.Size != (engine.Size{}) {
		o.ConsoleSize = &[2]uint{s.Size.Height, s.Size.Width}
	}
	return o
}

// startExec starts a command and copies its input and output until it closes its output or ctx is
// done.
func startExec(ctx context.Context, s *engine.Session, cli *client.Client, id string) error {
	r, err := cli.ContainerExecAttach(ctx, id, container.ExecAttachOptions{Tty: s.Terminal, ConsoleSize: execOptions(s).ConsoleSize})
	if err != nil {
		return err
	}
	return copyStreams(ctx, s, r, func(ctx context.Context, size container.ResizeOptions) error {
		return cli.ContainerExecResize(ctx, id, size)
	})
}

// copyStreams copies input and output until the other side closes its output, a stream fails or ctx
// is done. The connection is closed only when ctx is done. The command would see that as the end of
// its input, so the caller kills it first.
func copyStreams(ctx context.Context, s *engine.Session, r types.HijackedResponse,
	resize func(context.Context, container.ResizeOptions) error) (err error) {
	context.AfterFunc(ctx, r.Close)
	s.ReportStart()

	var resizing sync.WaitGroup
	defer resizing.Wait()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	resizing.Go(func() {
		for {
			select {
			case size := <-s.Resized:
				resize(ctx, container.ResizeOptions{Width: size.Width, Height: size.Height}) // fails if the command has exited
			case <-ctx.Done():
				return
			}
		}
	})

	inputFailed, copied := make(chan error, 1), make(chan error, 1)
	if s.In != nil {
		go func() { // exits when the caller closes In
			in := &errorRecordingReader{Reader: s.In}
			io.Copy(r.Conn, in) // writing fails if the command has exited
			if in.err != nil {
				inputFailed <- in.err
				return
			}
			r.CloseWrite()
		}()
	}

	go func() { copied <- copyOutput(s, r.Reader) }()
	select {
	case err = <-copied:
	case err = <-inputFailed:
		r.Conn.SetReadDeadline(time.Now())
		<-copied
		r.Conn.SetReadDeadline(time.Time{})
	}
	if err == nil {
		return nil
	}

	go io.Copy(io.Discard, r.Reader) // unread output would delay the kill; ends with ctx
	return fmt.Errorf("%w: %w", errStreamFailed, err)
}

var errStreamFailed = errors.New("input or output stream failed")

func copyOutput(s *engine.Session, from io.Reader) (err error) {
	if s.Terminal {
		_, err = io.Copy(s.Out, from)
		return err
	}
	_, err = stdcopy.StdCopy(s.Out, s.Err, from)
	return err
}

// errorRecordingReader records read errors, which io.Copy does not distinguish from write errors.
type errorRecordingReader struct {
	io.Reader
	err error
}

func (r *errorRecordingReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err != io.EOF {
		r.err = err
	}
	return n, err
}
