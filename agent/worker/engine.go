package worker

import (
	"context"
	"io"
	"io/fs"
	"time"

	"orch/fsm"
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

// Spec describes a container to run.
type Spec struct {
	Name          string
	Image         string
	ImageID       string
	Labels        map[string]string
	Env           []string // K=V
	Entrypoint    []string // this and the next three default to the image's
	Command       []string
	WorkingDir    string
	StopSignal    string
	Tmpfs         []string // tmpfs mounts in addition to /tmp
	Writable      bool     // the root file system is writable
	Capabilities  []string
	HostIP        string
	HostPort      int
	ContainerPort int
	Unpublished   bool // no port is published
	MemoryBytes   int64
	NanoCPUs      int64
	PidsLimit     int64
	Mounts        []Mount
	DNS, Search   []string // DNS servers and search domains; default to the engine's
	Hosts         []string // NAME:ADDRESS
	User          string
	LogMaxSize    string
	LogMaxFiles   int
	// WaitForSlot, if not nil, is called between creating and starting the container.
	WaitForSlot func() error
	// StartWhenPortFree lets the container start as soon as its port is free, because every container
	// that WaitForSlot waits for has exited or holds that port.
	StartWhenPortFree bool
	Hostname          string
	Init              bool
	InitOptional      bool // Init is only the default, so the engine may omit it
	ShmBytes          int64
	Ulimits           map[string]fsm.Ulimit
	OwnedFiles        []OwnedFile

	SwapBytes int64 // in addition to MemoryBytes; negative: no limit
	// TmpfsOptions replaces the default mount options of directories in Tmpfs.
	TmpfsOptions   map[string]string
	ImageTmp       bool // mount no tmpfs at /tmp
	AllowSetuid    bool // omit no-new-privileges
	TTY, StdinOpen bool
	Groups         []string // supplementary groups
	Sysctls        map[string]string
	NoNetwork      bool // only a loopback interface

	// Room is a copy of WaitForSlot.
	//
	// Deprecated: Use WaitForSlot.
	Room func() error
	// Heir is a copy of StartWhenPortFree.
	//
	// Deprecated: Use StartWhenPortFree.
	Heir bool
}

// OwnedFile is a file that the engine assigns to the container's user, with the given mode.
type OwnedFile struct {
	Path       string
	Mode       fs.FileMode
	UnlessRoot bool // leave the file unchanged if that user is root

	KeepModes bool // Mode is ignored, and Path may be a directory
}

// Mount is a bind mount of a host path. If There (the source must already exist) or ReadOnly is
// set, the source is not created and may be a file.
type Mount struct {
	Source, Target  string
	There, ReadOnly bool

	Volume bool // it is a volume even if ReadOnly is set
	NoCopy bool // a new volume starts without the image's files
	Copy   bool // it is no volume: Source exists and belongs to this container alone
}

// Container is a container as reported by the engine.
type Container struct {
	ID       string
	Name     string
	Image    string
	Labels   map[string]string
	State    string // created, running, paused, restarting, removing, exited, dead
	ExitCode int
	Addr     string // host:port at which this host reaches it directly, or empty
	HostIP   string
	HostPort int
	Created  time.Time
	Reason   string // why it exited, if the engine knows
	Exposes  string // the ports that its image exposes, if the published port is not among them
	// ImageID and Fingerprint identify the image that it was started from.
	ImageID, Fingerprint string
	// AnonymousVolumes is true if an earlier release started it, so that its data must be adopted
	// when it exits.
	AnonymousVolumes bool
}

// Output selects which part of a container's output to return.
type Output struct {
	Follow bool      // keep streaming until the container exits
	Lines  int       // only the last Lines lines; 0 means all
	Since  time.Time // only output since this time; zero means all
	Times  bool      // prefix each line with its time (RFC 3339) and a space
}

// Event is a container lifecycle event.
type Event struct {
	Name, ID string
	Kind     string
	Labels   map[string]string
	At       time.Time
}

// Container states that the worker distinguishes.
const (
	stateCreated  = "created"
	stateRemoving = "removing"
	stateExited   = "exited"
	stateDead     = "dead"
	stateRunning  = "running"
	statePaused   = "paused"
	// stateDying is specific to the worker. An event has reported the container's exit, but the
	// engine still lists it as running and its port may not be free yet.
	stateDying = "dying"
)

// alive reports whether the container has a process, and so may hold its port. Unknown states count
// as alive, because killing a container cannot be undone.
func (c Container) alive() bool {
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
