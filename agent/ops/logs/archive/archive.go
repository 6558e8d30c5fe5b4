// Package archive keeps the output of removed containers in gzip files, with one directory for each
// service. A file's name says what it holds, so there is no index.
//
// Keeping a log delays the container's removal only until the engine has opened the log. The files stay
// within a time and a size limit, and give way when the disk runs short. Whatever is lost is recorded.
package archive

import (
	"context"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// openTimeout bounds the wait for the engine to open a log, which a removal shares.
	openTimeout = 5 * time.Second
	// copyTimeout bounds the copy of one log, with its wait for others.
	copyTimeout = 10 * time.Minute
	// maxPending limits the logs that wait to be copied. Each holds a connection to the engine.
	maxPending = 1000
	// stopTimeout is how long the last copies may take when the node stops.
	stopTimeout = 5 * time.Second
	// recordInterval is how often the services' records are updated, and pruneInterval the limits.
	recordInterval = time.Second
	pruneInterval  = time.Minute
)

// Config is what an Archive needs.
type Config struct {
	Dir     string
	Keep    time.Duration // after a container's removal; 0 keeps nothing
	MaxSize int64         // of all files, in bytes
	MinSize int64         // what the files may take even if the disk runs short
	Timed   bool          // the engine's lines have stamps
	// Owner returns a service with its current project, and whether it still exists. With drop, its
	// project is gone, and so must its logs be.
	Owner func(Service) (current Service, exists, drop bool)
	// OwnersChanged, if set, returns a number that changes whenever a result of Owner may have.
	OwnersChanged func() uint64
	// Dropped is called with the name of a service whose logs are deleted with its project.
	Dropped func(service string)
	// Expendable, if set, selects the files that are deleted before any other when room is needed.
	Expendable func(File) bool
	Logger     *slog.Logger

	diskSpace func(dir string) (free, total int64) // replaced in tests
}

// Service is the owner of a directory.
type Service struct {
	Name string `json:"name"`
	// Added and ProjectCreated tell the service and its project from earlier ones of their names.
	Added          int64  `json:"added"`
	Project        string `json:"project"`
	ProjectCreated uint64 `json:"project_created"`
	// MissingUntil is the time of the newest line that was deleted or could not be kept.
	MissingUntil time.Time `json:"missing_until,omitzero"`
}

// Container is one whose output is kept.
type Container struct {
	Service  Service
	ID       string
	Replica  string // its number, "before", or the name of its job
	Revision uint64 // 0 if unknown
	Created  time.Time
}

// Archive is the kept logs of one node.
type Archive struct {
	cfg Config
	// copyCtx ends the copies, which outlive the removals that start them.
	copyCtx    context.Context
	stopCopies context.CancelFunc
	stopping   chan struct{}
	// largeCopy admits one large log at a time, which limits the load on the engine.
	largeCopy chan struct{}

	// diskMu serializes changes to the directory, and guards the next three fields. Keep never waits for it.
	diskMu  sync.Mutex
	saved   map[string]Service // the records as they are on disk
	used    int64              // at least the size of all files; negative before the first prune
	failing bool

	// edits counts the changes in memory that updateRecords has to look at.
	edits atomic.Uint64

	mu       sync.Mutex
	services map[string]Service // by directory
	pending  map[*Container]chan struct{}
}

// Open reads which services have logs. It starts nothing.
func Open(cfg Config) *Archive {
	if cfg.diskSpace == nil {
		cfg.diskSpace = diskSpace
	}
	a := &Archive{
		cfg: cfg, used: -1, stopping: make(chan struct{}), largeCopy: make(chan struct{}, 1),
		services: readServices(cfg.Dir), pending: map[*Container]chan struct{}{},
	}
	a.saved = maps.Clone(a.services)
	a.copyCtx, a.stopCopies = context.WithCancel(context.Background())
	return a
}

// Run enforces the limits until ctx is done, and then finishes the copies.
func (a *Archive) Run(ctx context.Context) error {
	records, limits := time.Tick(recordInterval), time.Tick(pruneInterval)
	var seen [2]uint64
	for a.prune(); ; {
		select {
		case <-records:
			if a.cfg.OwnersChanged != nil {
				last := seen
				if seen = [2]uint64{a.cfg.OwnersChanged(), a.edits.Load()}; seen == last {
					continue
				}
			}
			a.updateRecords()
		case <-limits:
			a.updateRecords() // retries what has failed
			a.prune()
		case <-ctx.Done():
			close(a.stopping)
			timer := time.AfterFunc(stopTimeout, a.stopCopies)
			_ = a.Wait(context.Background(), func(Container) bool { return true }) // it fails only with its context
			timer.Stop()
			a.stopCopies()
			a.updateRecords()
			return nil
		}
	}
}

// Keep copies a container's output in the background. It returns once read has begun to write, so that
// the container can be removed.
func (a *Archive) Keep(ctx context.Context, c Container, read func(context.Context, io.Writer) error) {
	done := make(chan struct{})
	a.mu.Lock()
	a.registerLocked(c.Service)

	admitted := a.cfg.Keep > 0 && len(a.pending) < maxPending && a.copyCtx.Err() == nil
	if admitted {
		a.pending[&c] = done
	}
	a.mu.Unlock()

	if !admitted {
		a.recordMissing(c.Service, time.Now())
		return
	}

	opened := make(chan struct{})
	go func() {
		a.copyLog(c, read, sync.OnceFunc(func() { close(opened) }))
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.pending, &c)
		a.edits.Add(1)
		close(done)
	}()

	select {
	case <-opened:
	case <-done:
	case <-ctx.Done():
	case <-time.After(openTimeout):
	}
}

func (a *Archive) registerLocked(sv Service) {
	if _, known := a.services[sv.dir()]; !known {
		a.services[sv.dir()] = sv
		a.edits.Add(1)
	}
}

// Pending returns the containers whose logs are being copied.
func (a *Archive) Pending() (list []Container) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for c := range a.pending {
		list = append(list, *c)
	}
	return list
}

// Wait returns when the logs of the matching containers that have been removed are in their files.
func (a *Archive) Wait(ctx context.Context, matches func(Container) bool) error {
	var copies []chan struct{}
	a.mu.Lock()
	for c, done := range a.pending {
		if matches(*c) {
			copies = append(copies, done)
		}
	}
	a.mu.Unlock()
	for _, done := range copies {
		select {
		case <-done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Services returns the services that have or had kept logs, each with its current project.
func (a *Archive) Services() (list []Service) {
	for _, sv := range a.knownServices() {
		if current, _, drop := a.cfg.Owner(sv); !drop {
			list = append(list, current)
		}
	}
	return list
}

func (a *Archive) knownServices() []Service {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Collect(maps.Values(a.services))
}
