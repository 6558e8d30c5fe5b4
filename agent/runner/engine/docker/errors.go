package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"orch/agent/runner/engine"
)

// classify wraps a Docker Engine error in the sentinel error that matches its type.
func classify(err error) error {
	switch {
	case err == nil:
		return nil
	case client.IsErrConnectionFailed(err), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%w: %w", engine.ErrUnavailable, err)
	case errdefs.IsNotFound(err):
		return fmt.Errorf("%w: %w", engine.ErrNotFound, err)
	}
	return err
}

// classifyCreate is classify for a create, where "not found" can only refer to the image.
func classifyCreate(err error) error {
	if errdefs.IsNotFound(err) {
		return fmt.Errorf("%w: %w", engine.ErrNoImage, err)
	}
	return classify(err)
}

// classifyStart is classify for a start. It has to match error texts, because a port conflict
// arrives as an untyped server error. The first text means that another container has the port, and
// the second that a host process has it.
func classifyStart(err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	switch {
	case strings.Contains(text, "port is already allocated"), strings.Contains(text, "address already in use"):
		return fmt.Errorf("%w: %w", engine.ErrPortTaken, err)
	case strings.Contains(text, `docker-init": executable file not found`):
		return fmt.Errorf("%w: %w", errNoInit, err)
	case strings.Contains(text, "error setting rlimit"):
		return engine.SpecError{Advice: "ulimits: a limit is higher than this node allows", Err: err}
	case strings.Contains(text, "no matching entries in"):
		return explainUserError(err)
	case strings.Contains(text, "cannot assign requested address"):
		return fmt.Errorf("the publish address must belong to this host: %w", err)
	}
	return classify(err)
}
