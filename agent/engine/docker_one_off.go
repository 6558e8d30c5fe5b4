package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
)

// RunOnce runs a container that somebody talks with (s.Talks) to its end, removes it, and returns
// its exit code. One that outlives ctx is killed. The command of the session is not used: what runs
// is the spec's.
func (d *Docker) RunOnce(ctx context.Context, s Spec) (code int, err error) {
	code, err = d.runOnce(ctx, s)
	if d.dropInit(&s, err) {
		return d.runOnce(ctx, s)
	}
	return code, err
}

func (d *Docker) runOnce(ctx context.Context, s Spec) (code int, err error) {
	id, err := d.createOnce(ctx, s)
	if err != nil {
		return 0, fmt.Errorf("run %s: %w", s.Name, err)
	}
	// Closing the connection ends the container's input, so it stays open until the container is gone.
	attached, detach := context.WithCancel(context.WithoutCancel(ctx))
	var copying sync.WaitGroup
	defer func() {
		err = errors.Join(err, d.Kill(context.WithoutCancel(ctx), id))
		detach()
		copying.Wait()
	}()
	cli := d.api()
	r, err := cli.ContainerAttach(ctx, id, container.AttachOptions{Stream: true, Stdin: s.Talks.In != nil, Stdout: true, Stderr: true})
	if err != nil {
		return 0, fmt.Errorf("listen to %s: %w", s.Name, classify(err))
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended, failed := cli.ContainerWait(ctx, id, container.WaitConditionNextExit)
	if err := d.start(ctx, id); err != nil {
		r.Close()
		cancel()
		select { // one of them is told in any case
		case <-ended:
		case <-failed:
		}
		if errdefs.IsInvalidArgument(err) && !errors.Is(err, errNoInit) { // its program is not there, or is none
			fmt.Fprintln(s.Talks.Err, err)
			return exitCodeNotStarted, nil
		}
		return 0, fmt.Errorf("run %s: %w", s.Name, err)
	}
	copied := make(chan error, 1)
	copying.Go(func() {
		copied <- s.Talks.copyStreams(attached, r, func(ctx context.Context, size container.ResizeOptions) error {
			return cli.ContainerResize(ctx, id, size)
		})
	})
	select { // the last output may come after the end
	case err = <-copied:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		cancel()
	}
	select {
	case end := <-ended:
		return int(end.StatusCode), err
	case waitErr := <-failed:
		return 0, fmt.Errorf("wait for the end of %s: %w", s.Name, classify(cmp.Or(err, waitErr)))
	}
}

func (d *Docker) createOnce(ctx context.Context, s Spec) (id string, err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	if err := s.validate(); err != nil {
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
