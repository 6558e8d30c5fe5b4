// Package engine runs containers on one machine. It owns the way to the Docker
// Engine and, where there is none, to plain processes; both keep one contract,
// which one test proves.
//
// It promises that doing twice is doing once: Run of a container that is there
// adopts it, Kill and Stop of one that is gone succeed. Every method may be
// called from many goroutines, ends when its ctx does, and has a limit of its own
// where the engine could hang. It never decides what should run, and never
// restarts anything by itself.
package engine

import (
	"errors"
	"io/fs"
	"time"
)

// Sentinels of what an engine can refuse; callers tell them apart by errors.Is.
var (
	// ErrPortTaken: somebody listens on the spec's host address and port.
	ErrPortTaken = errors.New("port taken")
	// ErrNoImage: the image is not on this machine; engines never fetch one.
	ErrNoImage = errors.New("no such image")
	// ErrNameTaken: the name is held by a container with other labels.
	ErrNameTaken = errors.New("name taken by a container that is not ours")
	// ErrUnavailable: the engine did not answer, which says nothing of its containers.
	ErrUnavailable = errors.New("container engine unavailable")
	// ErrNotFound: no container has this ID or name.
	ErrNotFound = errors.New("no such container")
	// ErrNoTimes: what was printed since some time is asked for, and nobody knows.
	ErrNoTimes = errors.New("plain processes keep no times of what they print")
)

// Spec is one container to be run.
type Spec struct {
	Name          string            // unique on the engine: letters, digits, _ . -
	Image         string            // must be on this machine
	ImageID       string            // run this one where it is here, whatever Image means by now
	Labels        map[string]string // whose it is: Run adopts only what has them all
	Env           []string          // K=V
	Entrypoint    []string          // program and first arguments; the image's own when empty
	Command       []string          // arguments; the image's own when empty
	WorkingDir    string            // the image's own when empty
	StopSignal    string            // the image's own when empty
	Tmpfs         []string          // folders in memory that it may write to, beside /tmp
	Writable      bool              // it may write to its whole root, which goes with it
	Capabilities  []string          // what root in it may; nothing when empty
	HostIP        string            // one address to publish on, never all of them
	HostPort      int
	ContainerPort int
	Unpublished   bool  // nobody connects to it: HostIP and both ports are none
	MemoryBytes   int64 // 0: no limit
	NanoCPUs      int64 // 1e9 is one core; 0: no limit
	PidsLimit     int64 // 0: DefaultPids
	Mounts        []Mount
	DNS, Search   []string // servers that it asks, and ends of names; the engine's own where they are empty
	Hosts         []string // NAME:ADDRESS
	User          string   // USER or USER:GROUP, by name or number; the image's own when empty
	LogMaxSize    string   // of one log file, as "10m"; empty: DefaultLogSize
	LogMaxFiles   int      // 0: DefaultLogFiles
	Talks         *Session // somebody waits for its end: see RunOnce
	// Room is waited for before it starts, where another container has to go first. Meanwhile it is
	// created. It need not be called for one that is adopted or refused.
	Room func() error
	// Heir says that all that Room ends has no process any more, or has this one's port. So it may
	// start as soon as the port is free.
	Heir bool

	Hostname string // the engine's choice when empty
	// Init runs the engine's init as process 1. With InitOptional it is left out if the engine has
	// none, or if the container's program is an init itself.
	Init, InitOptional bool
	ShmBytes           int64 // size of /dev/shm; 0: the engine's default
	Ulimits            map[string]Ulimit
	OwnedFiles         []OwnedFile // all in one directory
}

// Ulimit is a resource limit of each process; -1 is no limit.
type Ulimit struct{ Soft, Hard int64 }

// OwnedFile is the source of a mount that goes to the container's user, with that mode.
type OwnedFile struct {
	Path string
	Mode fs.FileMode
	// UnlessRoot leaves the file as it is if that user is root, whose program may change its user.
	UnlessRoot bool
}

func (s Spec) waitForSlot() error {
	if s.Room == nil {
		return nil
	}
	return s.Room()
}

// Mount is a host path in the container. Unless it is There or ReadOnly, it is a volume: a missing
// Source is created with the content, owner and mode that the image has at Target, and its top
// directory goes to the spec's user if it names one. An existing Source keeps its owner and mode.
type Mount struct {
	Source, Target  string
	There, ReadOnly bool
}

// Limits of a container whose spec names none.
const (
	// DefaultPids is far above what a Go service uses (about 20 threads), and
	// stops a fork bomb.
	DefaultPids = 256
	// DefaultLogSize of one file; with DefaultLogFiles a container holds at most
	// 20 MB of the machine's disk in logs.
	DefaultLogSize  = "10m"
	DefaultLogFiles = 2
)

// Container is one container as the engine sees it.
type Container struct {
	ID       string
	Name     string
	Image    string
	Labels   map[string]string
	State    string // created, running, paused, restarting, removing, exited, dead
	ExitCode int    // 128 + signal when one ended it; -1 when nobody saw it
	Addr     string // host:port at which this machine reaches it directly, or empty
	HostIP   string
	HostPort int
	Created  time.Time
	Reason   string // why it ended, where the engine knows
	Exposes  string // the ports that its image names, where the published one is none of them
	// ImageID and Fingerprint are of its image, as it was started; see Image.
	ImageID, Fingerprint string
	// AnonymousVolumes: it has data that must be adopted when it ends; see Docker.AdoptVolumes.
	AnonymousVolumes bool
}

// Image is what the name of an image means.
type Image struct {
	ID string // empty where it is not there
	// Fingerprint is of what is in it: the same on every engine, whose IDs are of the
	// configuration or of the manifest, depending on where it stores images.
	Fingerprint string
	// Digest is what the registry of that name knows it by; empty for one that was built or
	// loaded here.
	Digest   string
	Layers   []string // digests, the lowest first
	Platform string   // that it is built for, as linux/arm64
	Size     int64    // bytes
}

// States of a container that the engines themselves tell apart.
const (
	stateCreated = "created"
	stateRunning = "running"
	statePaused  = "paused"
	stateExited  = "exited"
)

// Output says what is wanted of a container's output.
type Output struct {
	Follow bool      // go on until the container ends
	Lines  int       // only the last so many; 0 or less is all
	Since  time.Time // only what came from then on; zero is all
	Times  bool      // each line begins with its time (RFC 3339) and a blank
}

// Event is one change in the life of a container.
type Event struct {
	Name, ID string
	Kind     string            // start, die, kill, stop, pause, unpause, oom, destroy, or Resync
	Labels   map[string]string // the container's, and waitForExec on a die
	At       time.Time
}

// Resync is the kind of an event that stands for any that were lost: look anew.
const Resync = "resync"

// eventBuffer is how many events wait for a slow reader: a host's worth of
// containers (100) that all die at once, with kill and die each.
const eventBuffer = 256
