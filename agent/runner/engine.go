package runner

import (
	"context"
	"io"
	"time"

	"orch/agent/runner/engine"
)

// Engine runs containers on this host. Its operations are idempotent: Kill and Stop succeed if the
// container no longer exists.
type Engine interface {
	// Run creates and starts a container, or adopts a running one with the same name and labels.
	Run(ctx context.Context, s Spec) (Container, error)
	// List returns the containers that have all the labels, running or not.
	List(ctx context.Context, labels map[string]string) ([]Container, error)
	// Kill kills and removes a container by ID or name, even if it is paused.
	Kill(ctx context.Context, id string) error
	// Stop sends the stop signal, kills the container after grace, and removes it.
	Stop(ctx context.Context, id string, grace time.Duration) error
	// Logs copies a container's output to w.
	Logs(ctx context.Context, id string, o Output, w io.Writer) error
	// Events returns a channel that is closed when ctx is done or the stream breaks.
	Events(ctx context.Context, labels map[string]string) <-chan Event
}

// The runner uses the types of package engine, which documents them.
type (
	Spec       = engine.Spec
	OwnedFile  = engine.OwnedFile
	Mount      = engine.Mount
	Container  = engine.Container
	Output     = engine.Output
	Event      = engine.Event
	VolumeUser = engine.VolumeUser
)

// Container states that the runner distinguishes.
const (
	stateCreated  = "created"
	stateRemoving = "removing"
	stateExited   = "exited"
	stateDead     = "dead"
	stateRunning  = "running"
	statePaused   = "paused"
	// stateDying is specific to the runner. An event has reported the container's exit, but the
	// engine still lists it as running and its port may not be free yet.
	stateDying = "dying"
)

// isAlive reports whether the container has a process, and so may hold its port. Unknown states count
// as alive, because killing a container cannot be undone.
func isAlive(c Container) bool {
	switch c.State {
	case stateCreated, stateRemoving, stateExited, stateDead:
		return false
	}
	return true
}

// Cause classifies an engine error.
type Cause int

// The causes. Other is any failure specific to this container. It is reported, and the leader's
// backoff applies.
const (
	Other Cause = iota
	PortTaken
	NoImage
	NameTaken
	Unavailable
)
