package worker

import (
	"context"
	"io"
	"io/fs"
	"time"

	"orch/fsm"
)

// Engine runs containers on this machine. Doing twice is doing once: Kill and
// Stop of a container that is gone succeed.
type Engine interface {
	// Run creates and starts a container, or adopts the running one of that name
	// and those labels.
	Run(ctx context.Context, s Spec) (Container, error)
	// List returns the containers that have all labels, running or not.
	List(ctx context.Context, labels map[string]string) ([]Container, error)
	// Kill ends a container at once and removes it, by its ID or name; a paused one too.
	Kill(ctx context.Context, id string) error
	// Stop asks a container to end, kills it after grace, and removes it.
	Stop(ctx context.Context, id string, grace time.Duration) error
	// Logs copies what a container has printed to w.
	Logs(ctx context.Context, id string, o Output, w io.Writer) error
	// Events is closed when ctx ends, or when the stream breaks.
	Events(ctx context.Context, labels map[string]string) <-chan Event
}

// Spec is one container to be run.
type Spec struct {
	Name          string
	Image         string
	ImageID       string
	Labels        map[string]string
	Env           []string // K=V
	Entrypoint    []string // the image's own where it is empty, as what follows
	Command       []string
	WorkingDir    string
	StopSignal    string
	Tmpfs         []string // folders in memory, beside /tmp
	Writable      bool     // its root is
	Capabilities  []string
	HostIP        string
	HostPort      int
	ContainerPort int
	Unpublished   bool // nobody connects to it
	MemoryBytes   int64
	NanoCPUs      int64
	PidsLimit     int64
	Mounts        []Mount
	DNS, Search   []string // servers that it asks, and ends of names; the engine's own where they are empty
	Hosts         []string // NAME:ADDRESS
	User          string
	LogMaxSize    string
	LogMaxFiles   int
	Room          func() error // is waited for between its creation and its start, unless it is nil
	Heir          bool         // all that Room ends is over or has its port: it may start as soon as that is free
	Hostname      string
	Init          bool
	InitOptional  bool // it is only the default, so the engine may leave it out
	ShmBytes      int64
	Ulimits       map[string]fsm.Ulimit
	OwnedFiles    []OwnedFile
}

// OwnedFile is a file that the engine gives to the container's user, with that mode.
type OwnedFile struct {
	Path       string
	Mode       fs.FileMode
	UnlessRoot bool // it stays as it is if that user is root
}

// Mount is a folder of the machine in the container. One that is There, or ReadOnly, is not made
// for it, and may be a file.
type Mount struct {
	Source, Target  string
	There, ReadOnly bool
}

// Container is one container as the engine sees it.
type Container struct {
	ID       string
	Name     string
	Image    string
	Labels   map[string]string
	State    string // created, running, paused, restarting, removing, exited, dead
	ExitCode int
	Addr     string // host:port at which this machine reaches it directly, or empty
	HostIP   string
	HostPort int
	Created  time.Time
	Reason   string // why it ended, where the engine knows
	Exposes  string // the ports that its image names, where the published one is none of them
	// ImageID and Fingerprint are of its image, as it was started.
	ImageID, Fingerprint string
	// AnonymousVolumes: an earlier release started it, and its data must be adopted when it ends.
	AnonymousVolumes bool
}

// Output says what is wanted of a container's output.
type Output struct {
	Follow bool      // go on until the container ends
	Lines  int       // only the last so many; 0 is all
	Since  time.Time // only what came from then on; zero is all
	Times  bool      // each line begins with its time (RFC 3339) and a blank
}

// Event is one change in the life of a container.
type Event struct {
	Name, ID string
	Kind     string
	Labels   map[string]string
	At       time.Time
}

// States of a container that the worker tells apart.
const (
	stateCreated  = "created"
	stateRemoving = "removing"
	stateExited   = "exited"
	stateDead     = "dead"
	stateRunning  = "running"
	statePaused   = "paused"
	// stateDying is the worker's own word: an event said that it died, the engine
	// still lists it as alive, and its port may not be free yet.
	stateDying = "dying"
)

// alive: it has a process, and so may hold its port. A state that this release
// does not know counts as alive: killing is undone by nobody.
func (c Container) alive() bool {
	switch c.State {
	case stateCreated, stateRemoving, stateExited, stateDead:
		return false
	}
	return true
}

// Cause is what an error of the engine means for a row.
type Cause int

// The causes. Other is whatever this one container did wrong; it is reported, and
// the leader's back-off applies.
const (
	Other Cause = iota
	PortTaken
	NoImage
	NameTaken
	Unavailable
)
