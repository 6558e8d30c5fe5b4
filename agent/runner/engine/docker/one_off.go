package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"orch/agent/runner/engine"
)

// RunOnce runs a container attached to s.Attach until it exits, removes it, and returns its exit
// code. The container is killed when ctx is done. It runs the spec's command and ignores the
// session's.
func (d *Engine) RunOnce(ctx context.Context, s engine.Spec) (code int, err error) {
	code, err = d.runOnce(ctx, s)
	if d.dropInit(&s, err) {
		return d.runOnce(ctx, s)
	}
	return code, err
}

func (d *Engine) runOnce(ctx context.Context, s engine.Spec) (code int, err error) {
	id, err := d.createOnce(ctx, s)
	if err != nil {
		return 0, fmt.Errorf("run %s: %w", s.Name, err)
	}

	// Closing the connection ends the container's input, so it stays open until the container is gone.
	attachCtx, detach := context.WithCancel(context.WithoutCancel(ctx))
	var copying sync.WaitGroup
	isStarted := false
	defer func() {
		ctx := context.WithoutCancel(ctx)
		if !isStarted || !d.offerToKeep(ctx, s, id, err != nil) {
			err = errors.Join(err, d.Kill(ctx, id))
		}
		detach()
		copying.Wait()
	}()

	cli := d.api()
	r, err := cli.ContainerAttach(ctx, id, container.AttachOptions{Stream: true, Stdin: s.Attach.In != nil, Stdout: true, Stderr: true})
	if err != nil {
		return 0, fmt.Errorf("attach to %s: %w", s.Name, classify(err))
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	exited, failed := cli.ContainerWait(ctx, id, container.WaitConditionNextExit)
	err = d.start(ctx, id)
	isStarted = err == nil || ctx.Err() != nil // an interrupted request may have started it
	if err != nil {
		r.Close()
		cancel()

		select { // one of them always receives a value
		case <-exited:
		case <-failed:
		}
		if errdefs.IsInvalidArgument(err) && !errors.Is(err, errNoInit) { // the program is missing or not executable
			program := append(slices.Concat(s.Entrypoint, s.Command), "")[0]
			fmt.Fprint(s.Attach.Err, cmp.Or(explainStartFailure(s.Attach, program, err.Error()), err.Error()), lineEnd(s.Attach))
			return engine.ExitCodeNotStarted, nil
		}
		return 0, fmt.Errorf("run %s: %w", s.Name, err)
	}

	copied := make(chan error, 1)
	copying.Go(func() {
		copied <- copyStreams(attachCtx, s.Attach, r, func(ctx context.Context, size container.ResizeOptions) error {
			return cli.ContainerResize(ctx, id, size)
		})
	})

	select { // the last output may arrive after the exit
	case err = <-copied:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		cancel()
	}

	select {
	case result := <-exited:
		return int(result.StatusCode), err
	case waitErr := <-failed:
		return 0, fmt.Errorf("wait for %s to exit: %w", s.Name, classify(cmp.Or(err, waitErr)))
	}
}

// offerToKeep passes a container to s.AfterExit, and reports whether that has kept it.
func (d *Engine) offerToKeep(ctx context.Context, s engine.Spec, id string, mayRun bool) bool {
	if s.AfterExit == nil {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if mayRun && d.killAndWait(ctx, id) != nil {
		return false
	}
	return s.AfterExit(id)
}

func (d *Engine) createOnce(ctx context.Context, s engine.Spec) (id string, err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	if err := s.Validate(); err != nil {
		return "", err
	}
	if err := d.connect(ctx); err != nil {
		return "", err
	}

	p, err := d.planContainer(ctx, s)
	if err != nil {
		return "", err
	}
	if err := d.prepareVolumes(ctx, p); err != nil {
		return "", err
	}
	if err := d.chownFiles(ctx, p); err != nil {
		return "", err
	}

	id, err = d.create(ctx, p)
	return id, classifyCreate(err)
}

// withEntrypointOnce keeps a command that begins with the entrypoint from getting it twice.
func withEntrypointOnce(s engine.Spec, image imageConfig) engine.Spec {
	entrypoint := s.Entrypoint
	if len(entrypoint) == 0 {
		entrypoint = image.entrypoint
	}

	n := len(entrypoint)
	if s.MayRepeatEntrypoint && n > 0 && slices.Equal(s.Command[:min(n, len(s.Command))], entrypoint) {
		s.Entrypoint, s.Command = entrypoint, s.Command[n:] // given an entrypoint, Docker adds no command of the image
	}
	return s
}
