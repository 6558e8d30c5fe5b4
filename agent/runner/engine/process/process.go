package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"orch/agent/runner/engine"
)

// Config configures a process engine.
type Config struct {
	// Binaries maps each image name to the executable that is run for it.
	Binaries map[string]string
	// Dir holds a JSON record and the log files of each container. Only one daemon may use it at a
	// time.
	Dir string
	// ListenEnv is the environment variable that is set to HostIP:HostPort for a service to listen
	// on. It defaults to DefaultListenEnv. PORT and LISTEN are set too.
	ListenEnv string
	// KeepUser runs every container as the daemon's user. Otherwise a daemon that runs as root
	// switches to the spec's user, who then needs access to the parent directories of its volumes
	// and executable.
	KeepUser bool
}

// DefaultListenEnv is the variable that the acts sample application reads.
const DefaultListenEnv = "ACTS_LISTEN"

// The engine polls for the changes that it is not notified of.
const (
	// quickPollInterval is for the exit of an adopted process, and for the logs that are being written.
	quickPollInterval = 100 * time.Millisecond
	// fullPollInterval is for an external pause, a zombie and the other logs, which take several files.
	fullPollInterval = time.Second
)

// Engine runs containers as child processes, for hosts without a Docker Engine. The processes
// outlive the daemon and are found again through their records. A container exits when its main
// process does, and the rest of its process group is then killed. Memory, CPU and process limits
// are not enforced.
type Engine struct {
	cfg   Config
	names engine.NameLocks
	hub   eventHub

	beforeRemoval func(context.Context, engine.Container)

	mu       sync.Mutex
	children map[string]*childProcess // by ID
	closed   bool

	stop      context.CancelFunc
	watchDone chan struct{}
}

// Open loads the records that an earlier daemon left in cfg.Dir, and watches their processes
// until Close.
func Open(cfg Config) (*Engine, error) {
	if !filepath.IsAbs(cfg.Dir) {
		return nil, fmt.Errorf("process directory %q must be an absolute path", cfg.Dir)
	}

	if _, err := readBootID(); err != nil { // it is read only once
		return nil, err
	}

	cfg.ListenEnv = cmp.Or(cfg.ListenEnv, DefaultListenEnv)
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create process directory: %w", err)
	}

	p := &Engine{cfg: cfg, children: map[string]*childProcess{}, watchDone: make(chan struct{})}
	records, err := loadRecords(cfg.Dir)
	if err != nil {
		return nil, err
	}

	for _, r := range records {
		c := &childProcess{containerRecord: r, done: make(chan struct{})}
		if r.State == engine.StateCreated {
			c.findStarted()
		}
		if c.State == engine.StateExited {
			close(c.done)
		}
		p.children[r.ID] = c
		p.refreshState(c)
	}

	ctx, stop := context.WithCancel(context.Background())
	p.stop = stop
	go p.watch(ctx)
	return p, nil
}

// Name returns "process".
func (p *Engine) Name() string { return "process" }

// Ping always succeeds, because there is no external engine.
func (p *Engine) Ping(context.Context) error { return nil }

// Close stops watching the containers. They keep running.
func (p *Engine) Close() error {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.stop()
	<-p.watchDone
	return nil
}

// Image returns a zero Image, because an executable has no identity besides its path.
func (p *Engine) Image(context.Context, string) (engine.Image, error) { return engine.Image{}, nil }

// HasImage reports whether an executable exists for image.
func (p *Engine) HasImage(_ context.Context, image string) (bool, error) {
	path, ok := p.cfg.Binaries[image]
	if !ok {
		return false, nil
	}
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("executable of image %s: %w", image, err)
	}
	return info.Mode().IsRegular() && info.Mode().Perm()&0o111 != 0, nil
}

// find returns a container by ID or name.
func (p *Engine) find(id string) (*childProcess, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c, ok := p.children[id]; ok {
		return c, nil
	}
	for _, c := range p.children {
		if c.Name == id {
			return c, nil
		}
	}
	return nil, fmt.Errorf("%w: %.64s", engine.ErrNotFound, id)
}

// Inspect returns one container by ID or name.
func (p *Engine) Inspect(_ context.Context, id string) (engine.Container, error) {
	c, err := p.find(id)
	if err != nil {
		return engine.Container{}, err
	}
	return p.inspectChild(c), nil
}

// List returns every container that has all the labels, running or not.
func (p *Engine) List(_ context.Context, labels map[string]string) ([]engine.Container, error) {
	out := []engine.Container{}
	for _, c := range p.allChildren() {
		if engine.HasLabels(c.Labels, labels) {
			out = append(out, p.inspectChild(c))
		}
	}
	return out, nil
}

func (p *Engine) allChildren() []*childProcess {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.children))
}

// inspectChild returns the current state of a container.
func (p *Engine) inspectChild(c *childProcess) engine.Container {
	p.refreshState(c)
	p.mu.Lock()
	defer p.mu.Unlock()
	out := engine.Container{
		ID: c.ID, Name: c.Name, Image: c.Image, Labels: c.Labels, State: c.State, ExitCode: c.ExitCode,
		HostIP: c.HostIP, HostPort: c.HostPort, Created: c.Created, Reason: c.Reason,
	}
	if c.State == engine.StateRunning {
		out.Addr = c.addr()
		if c.paused {
			out.State, out.Addr = engine.StatePaused, ""
		}
	}
	return out
}

// refreshState updates a container's state from the kernel's view of its process.
func (p *Engine) refreshState(c *childProcess) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.State != engine.StateRunning {
		return
	}
	alive, paused := c.Process.status()
	switch {
	case alive && paused != c.paused:
		c.paused = paused
		p.hub.publish(c.event(map[bool]string{true: "pause", false: "unpause"}[paused]))
	case !alive && !c.startedByUs: // for our own children, wait gets the exit code
		p.recordExit(c, -1, "exit code unknown: started by an earlier daemon")
	}
}

// recordExit records that a container's process has exited. The caller holds p.mu.
func (p *Engine) recordExit(c *childProcess, code int, reason string) {
	if c.State != engine.StateRunning {
		return
	}
	c.State = engine.StateExited
	c.ExitCode = code
	c.Reason = reason
	c.paused = false
	close(c.done)
	if _, known := p.children[c.ID]; !known || p.closed {
		return // it was removed, or another daemon now owns the directory
	}
	if err := c.save(p.cfg.Dir); err != nil {
		c.Reason = fmt.Sprintf("%s; %v", reason, err)
	}
	p.hub.publish(c.event("die"))
}

// watch polls every container until Close.
func (p *Engine) watch(ctx context.Context) {
	defer close(p.watchDone)
	quick, full := time.NewTicker(quickPollInterval), time.NewTicker(fullPollInterval)
	defer quick.Stop()
	defer full.Stop()

	var printing []*childProcess
	for {
		select {
		case <-ctx.Done():
			return
		case <-quick.C:
			for _, c := range p.vanishedChildren() {
				p.refreshState(c)
			}
		case <-full.C:
			printing = nil
			for _, c := range p.allChildren() {
				p.refreshState(c)
				if p.isPrinting(c) {
					printing = append(printing, c)
				}
			}
		}

		for _, c := range printing {
			// A failed rotation is no reason to stop a container. The next tick retries.
			_ = rotateLog(c.logPath(p.cfg.Dir), c.LogMaxBytes, c.LogMaxFiles)
		}
	}
}

// isPrinting reports whether a container's log has changed lately, or is full.
func (p *Engine) isPrinting(c *childProcess) bool {
	info, err := os.Stat(c.logPath(p.cfg.Dir))
	return err == nil && (time.Since(info.ModTime()) < 2*fullPollInterval || info.Size() > c.LogMaxBytes)
}

// vanishedChildren returns the adopted containers that count as running, although no process has their PID.
func (p *Engine) vanishedChildren() (vanished []*childProcess) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.children {
		if !c.startedByUs && c.State == engine.StateRunning && c.Process.isPIDFree() {
			vanished = append(vanished, c)
		}
	}
	return vanished
}

// BeforeRemoval sets a function that is called for each container that has exited and is about to be
// removed. Set it before the engine is used.
func (p *Engine) BeforeRemoval(f func(context.Context, engine.Container)) { p.beforeRemoval = f }
