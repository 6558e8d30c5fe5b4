package engine

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"orch/fsm/appspec"
)

// Errors returned by engines. Check for them with errors.Is.
var (
	// ErrPortTaken means that the spec's host address and port are in use.
	ErrPortTaken = errors.New("port in use")
	// ErrNoImage means that the image is not on this host. Run never pulls.
	ErrNoImage = errors.New("no such image")
	// ErrNameTaken means that a container with different labels has the name.
	ErrNameTaken = errors.New("name in use by a container that orch does not manage")
	// ErrUnavailable means that the engine did not respond. Its containers may still be running.
	ErrUnavailable = errors.New("container engine unavailable")
	// ErrNotFound means that no container has this ID or name.
	ErrNotFound = errors.New("no such container")
	// ErrNoTimes means that Output.Since was set, but the engine's logs have no timestamps.
	ErrNoTimes = errors.New("logs of plain processes have no timestamps")
)

// Spec describes a container to run.
type Spec struct {
	Name          string            // unique on the engine: letters, digits, _ . -
	Image         string            // must exist on this host
	ImageID       string            // takes precedence over Image if it exists on this host
	Labels        map[string]string // ownership; Run adopts only a container that has all of them
	Env           []string          // K=V
	Entrypoint    []string          // program and first arguments; defaults to the image's, which [""] clears
	Command       []string          // arguments; defaults to the image's
	WorkingDir    string            // defaults to the image's
	StopSignal    string            // defaults to the image's
	Tmpfs         []string          // tmpfs mounts in addition to /tmp
	Writable      bool              // make the root file system writable; changes are not kept
	Capabilities  []string          // Linux capabilities; none by default
	HostIP        string            // a single address to publish on, never the wildcard
	HostPort      int
	ContainerPort int
	Unpublished   bool  // publish no port; HostIP and both ports are ignored
	MemoryBytes   int64 // 0: no limit
	NanoCPUs      int64 // 1e9 is one core; 0: no limit
	PidsLimit     int64 // 0: DefaultPids
	Mounts        []Mount
	DNS, Search   []string // DNS servers and search domains; default to the engine's
	Hosts         []string // NAME:ADDRESS
	User          string   // USER or USER:GROUP, by name or number; defaults to the image's
	LogMaxSize    string   // per log file, such as "10m"; empty: DefaultLogSize
	LogMaxFiles   int      // 0: DefaultLogFiles
	Attach        *Session // the streams for RunOnce
	// AfterExit, if not nil, is called by RunOnce between the exit of the container and its removal, also
	// if RunOnce has killed it. The container is not removed if AfterExit has kept it.
	AfterExit func(id string) (isKept bool)
	// WaitForSlot, if not nil, is called between creating and starting the container. It returns when
	// the containers being replaced are gone. It may not be called if the container is adopted or rejected.
	WaitForSlot func() error
	// StartWhenPortFree starts the container as soon as its port is free, without waiting for
	// WaitForSlot. Set it only if the containers being replaced have exited or hold this port.
	StartWhenPortFree bool

	// MayRepeatEntrypoint is set if Command is run as it is when it begins with the entrypoint.
	MayRepeatEntrypoint bool

	Hostname string // chosen by the engine if empty
	// Init runs the engine's init as PID 1. With InitOptional, it is omitted if the engine has none
	// or if the container's program is itself an init.
	Init, InitOptional bool
	ShmBytes           int64 // size of /dev/shm; 0: the engine's default
	Ulimits            map[string]Ulimit
	OwnedFiles         []OwnedFile // all in one directory

	SwapBytes int64 // in addition to MemoryBytes; negative: no limit
	// TmpfsOptions replaces the default mount options of directories in Tmpfs.
	TmpfsOptions   map[string]string
	ImageTmp       bool // mount no tmpfs at /tmp
	AllowSetuid    bool // omit no-new-privileges
	TTY, StdinOpen bool
	Groups         []string // supplementary groups
	Sysctls        map[string]string
	NoNetwork      bool   // only a loopback interface; needs Unpublished
	Network        string // ID of the network to join instead of the default bridge
	OOMScoreAdj    int    // up to 1000, which makes the kernel kill it first
	CPUShares      int64  // its weight when the CPUs are busy; 0: the engine's default, which is 1024
	// InfoLabels are further labels. Run does not compare them, so it adopts a container of an earlier release.
	InfoLabels map[string]string
	// StopTimeout is the grace period if the engine stops the container by itself, as at a shutdown; 0: its default.
	StopTimeout time.Duration
}

// Ulimit is a per-process resource limit. -1 means unlimited.
type Ulimit = appspec.Ulimit

// OwnedFile is the source of a mount that is assigned to the container's user, with the given mode.
type OwnedFile struct {
	Path string
	Mode fs.FileMode
	// UnlessRoot leaves the file unchanged if that user is root, because the program may switch to
	// another user.
	UnlessRoot bool

	KeepModes bool // Mode is ignored, and Path may be a directory
	// Kept has the entries that keep another owner, by their path below Path, which is itself ".". An entry still
	// goes to the container's user if that user would lack some of Access. It needs KeepModes, and a caller that is
	// root must have set these owners.
	Kept   map[string]Ownership
	Access Access
}

// AwaitSlot calls WaitForSlot, if it is set.
func (s Spec) AwaitSlot() error {
	if s.WaitForSlot == nil {
		return nil
	}
	return s.WaitForSlot()
}

// Mount is a bind mount of a host path. Unless MustExist or ReadOnly is
// set, it is a volume. A volume's missing Source is created with the content, owner and mode that
// the image has at Target, and its root is assigned to the spec's user if there is one. An existing
// Source keeps its owner and mode.
type Mount struct {
	Source, Target      string
	MustExist, ReadOnly bool

	Volume bool // it is a volume even if ReadOnly is set
	NoCopy bool // a new volume starts without the image's files
	Copy   bool // it is no volume: Source exists, and belongs to this container alone unless it is ReadOnly

	// Owner and Mode override those of a new volume's root.
	Owner appspec.Owner
	Mode  int64
}

// Default limits of a container.
const (
	// DefaultPids is far above what a Go service uses (about 20 threads), and
	// stops a fork bomb.
	DefaultPids = 256
	// DefaultLogSize is the size of one log file. With DefaultLogFiles, a container's logs use at
	// most 20 MB of disk.
	DefaultLogSize  = "10m"
	DefaultLogFiles = 2
)

// Container is a container as reported by the engine.
type Container struct {
	ID       string
	Name     string
	Image    string
	Labels   map[string]string
	State    string // created, running, paused, restarting, removing, exited, dead
	ExitCode int    // 128 + signal if killed by one; -1 if unknown
	Addr     string // host:port at which this host reaches it directly, or empty
	HostIP   string
	HostPort int
	Created  time.Time
	Reason   string // why it exited, if the engine knows
	Exposes  string // the ports that its image exposes, if the published port is not among them
	// ImageID and Fingerprint identify the image that it was started from. See Image.
	ImageID, Fingerprint string
	// AnonymousVolumes is true if it has data that must be adopted when it exits. See
	// docker.Engine.AdoptVolumes.
	AnonymousVolumes bool
	// Restart is set by the engine's user, if that has started the container again.
	Restart Restart
}

// Restart is the latest start of a container that has run before. Created and Generation identify the row that it
// runs for since then, in place of its labels.
type Restart struct {
	At                  time.Time
	Created, Generation uint64
}

// Image describes the image that a name refers to.
type Image struct {
	ID string // empty if the image does not exist
	// Fingerprint is a hash of the content, and is the same on every engine. The ID is not: it is
	// the digest of either the configuration or the manifest, depending on the image store.
	Fingerprint string
	// Digest is the image's digest in the registry of its name. It is empty for an image that was
	// built or loaded locally.
	Digest   string
	Layers   []string // digests, bottom layer first
	Platform string   // such as linux/arm64
	Size     int64    // bytes
}

// Container states that the engines distinguish.
const (
	StateCreated = "created"
	StateRunning = "running"
	StatePaused  = "paused"
	StateExited  = "exited"
)

// MaxLogLine is the most bytes of text in a line of a log. A longer one continues in the next line.
const MaxLogLine = 1 << 20

// Output selects which part of a container's output to return.
type Output struct {
	Follow bool      // keep streaming until the container exits
	Lines  int       // only the last Lines lines; 0 or less means all
	Since  time.Time // only output since this time; zero means all
	Times  bool      // prefix each line with its time (RFC 3339) and a space
	// SkipUnfinished leaves out a line that a running container has yet to end, for a caller that follows next.
	SkipUnfinished bool
	// Lost, if set, is called between two lines if the engine has deleted those in between before they were read.
	// With Follow, the caller must then resume after an error.
	Lost func(after, before time.Time)
	// Resumes is set if the caller has read a line from just before Since. If that is gone, so are later ones.
	Resumes bool
}

// Event is a container lifecycle event.
type Event struct {
	Name, ID string
	Kind     string            // start, die, kill, stop, pause, unpause, oom, destroy, or Resync
	Labels   map[string]string // the container's labels, plus exitCode for die
	At       time.Time
}

// Resync is the kind of event that is sent after events may have been lost. The reader should list
// the containers again.
const Resync = "resync"

// EventBuffer is how many events are buffered for a slow reader. It is enough for 100 containers
// that exit at once, with a kill and a die event each.
const EventBuffer = 256

// SendEvent sends an event, unless ctx is done first.
func SendEvent(ctx context.Context, out chan<- Event, e Event) {
	select {
	case out <- e:
	case <-ctx.Done():
	}
}

// UsageReader returns the CPU time that a container has used since it started, and its memory in
// bytes. As in 'docker stats', the memory excludes the inactive file cache.
type UsageReader = func(context.Context) (cpu time.Duration, memory uint64, err error)
