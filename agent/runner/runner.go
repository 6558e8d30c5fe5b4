package runner

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/agent/lib/backoff"
	"orch/agent/runner/bundles"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Defaults and limits of the runner's loop.
const (
	// DefaultInterval is the time between full passes, and so the longest delay that a lost event
	// causes.
	DefaultInterval = 2 * time.Second
	// DefaultStopOrphansAfter is how long a container without a row keeps running, so that its last
	// requests can finish.
	DefaultStopOrphansAfter = 10 * time.Second
	// passGap is the minimum time between passes, so that a storm of events causes at most a
	// hundred listings per second.
	passGap = 10 * time.Millisecond
	// joinPollInterval is how often the runner checks at startup whether the node has joined a
	// cluster.
	joinPollInterval = 100 * time.Millisecond
	// minRetryDelay and maxRetryDelay bound the backoff when the engine or the leader does not
	// respond. It grows from half an election to one interval.
	minRetryDelay = 150 * time.Millisecond
	maxRetryDelay = 2 * time.Second
)

// Config configures a Runner.
type Config struct {
	Node   string // ID of this node, as in the rows
	HostIP string // address that containers are published on
	Proxy  string // host:port of this node's proxy, passed to containers
	// IsRegistered reports whether the state has this process's address for the node. Only then are containers
	// replaced that are published on another address than HostIP. If it is nil, they never are.
	IsRegistered func(*fsm.State) bool
	// AllowedMounts are the only host paths that containers may mount. Paths below them are not allowed,
	// because a container that can write there could replace them with links.
	AllowedMounts []string
	// DNSConfig returns the DNS servers, search domains and extra hosts for service discovery. If it is
	// nil, the engine's defaults apply.
	DNSConfig func() (servers, search, hosts []string)
	// DNSConfigFor is like DNSConfig for the containers of one spec, and takes precedence over it.
	DNSConfigFor func(appspec.Spec) (servers, search, hosts []string)
	// ServiceBlock has the addresses that those functions return. It may differ after a reboot.
	ServiceBlock netip.Prefix
	// JoinNetwork chooses the network for a container of a service, and may wait until it is ready. It
	// may be nil.
	JoinNetwork func(ctx context.Context, service string, networks appspec.Networks, container *Spec) error
	VolumeDir   string // absolute; each volume is a subdirectory
	FilesDir    string // absolute; each container's files are in a subdirectory
	NetworksDir string // absolute; JoinNetwork mounts files from there
	// PrepareVolumes returns an error if the container with this spec and number must not mount its
	// volumes here. Errors that Classify reports as Unavailable are retried. It may be nil.
	PrepareVolumes func(spec appspec.Spec, number int) error
	// HasData reports whether containers have written to a replica's volume. It may be nil.
	HasData func(key string) bool
	// HasDataAt is HasData for the directory of an image's VOLUME. It may be nil.
	HasDataAt func(dir string) bool
	// ExtractBundle creates a copy of a bundle at dest with that time, unless dest exists.
	ExtractBundle func(ctx context.Context, digest, dest string, modified time.Time) (bundles.Permissions, error)
	// CertificateEngine is nil if containers cannot have certificates. Otherwise CertificatePEM decrypts them.
	CertificateEngine CertificateEngine
	CertificatePEM    func(fsm.Certificate) (chain, key []byte, err error)
	// CrashLogDir is the directory for crash logs. If it is empty, none are saved.
	CrashLogDir string
	// ClusterID returns "" until this node has joined a cluster.
	ClusterID func() string
	// CaughtUp returns once the view includes everything that was committed before the call. The
	// runner changes nothing until then.
	CaughtUp func(context.Context) error
	// Unseal decrypts the secrets of a spec. It may be nil if no spec has secrets.
	Unseal func(appspec.Spec) (appspec.Spec, error)
	// Image returns the ID of a revision's image in this engine, and waits while it is being
	// pulled. reason is set if the image cannot be obtained. If Image is nil, the row's image is
	// used as is.
	Image func(ctx context.Context, r fsm.Revision) (id, reason string, err error)
	// IsLeaderless reports whether there has been no leader for a while. The runner then restarts exited
	// containers itself, on the same port, and calls AddrChanged with their new address. Both may be nil.
	IsLeaderless func() bool
	AddrChanged  func(row fsm.Container, addr string)
	// RoutedView returns the state by which this node routes requests. It may be nil, and otherwise
	// needs AddrChanged: while the runner cannot correct that state, it calls that repeatedly, with "" for
	// a stopped container.
	RoutedView func() *fsm.State
	// CreateSpare creates a container with the given name for a later Run of s. It is nil for engines
	// that do not benefit from this.
	CreateSpare func(ctx context.Context, name string, s Spec) error
	// PinImage creates a container that only keeps an image in use. It may be nil, and otherwise needs Image.
	PinImage func(ctx context.Context, name, imageID string, labels map[string]string) error
	// StopAndKeep stops a container without removing it. If it is nil, StopWorkers does nothing.
	StopAndKeep func(ctx context.Context, id string, grace time.Duration) (killed bool, err error)
	// KeptStore keeps containers whose files must outlast them. If it is nil, they are removed.
	KeptStore KeptStore
	// Restarter starts the containers of Compose services again, and needs KeptStore, RecordDir and BootID.
	// If it is nil, they are replaced like any other.
	Restarter Restarter
	RecordDir string // has a file for each container that may start again
	BootID    string // differs after each boot of the machine
	// FileFinder finds the files that would be lost with a container. It may be nil, and otherwise needs StartsDir,
	// which has a record of each such container's starts.
	FileFinder FileFinder
	StartsDir  string
	// Pauser and Watchdog are needed for FreezeVolumes, and Watchdog also for leases. Both may be nil.
	Pauser   Pauser
	Watchdog Watchdog
	// Classify returns the cause of an engine error.
	Classify func(error) Cause

	StopOrphansAfter time.Duration // 0: DefaultStopOrphansAfter
	Interval         time.Duration // 0: DefaultInterval
	Logger           *slog.Logger
	Registry         prometheus.Registerer // nil: no metrics
}

// Views provides the latest state and notifies subscribers when it changes.
type Views interface {
	View() *fsm.State
	Subscribe() (<-chan struct{}, func())
}

// Proposer commits a command, forwarding it to the leader if necessary.
type Proposer interface {
	Propose(ctx context.Context, c fsm.Command) (any, error)
}

// Runner reconciles this node's containers with its rows.
type Runner struct {
	cfg      Config
	views    Views
	proposer Proposer
	engine   Engine
	log      *slog.Logger
	metrics  *metrics

	wakeup       chan struct{} // 1-buffered
	reconciled   chan struct{} // closed once this process has reconciled
	ops          sync.WaitGroup
	engineHealth engineHealth
	failingStops failingStops
	spares       spareTracker
	pins         pinTracker
	kept         keptTracker
	records      *recordStore
	recordSaver  recordSaver
	startTracker startTracker
	sweeper      volumeSweeper
	imageData    imageDataReporter
	certificates certificateTracker
	witness      exitWitness
	gate         volumeGate
	changed      changedServices
	lastListing  fullListing
	hints        map[string]string // by run of an exited container; used by passes only
	sharedCopies sharedCopies
	sweepFailed  bool // the last pass failed to remove files; used by passes only

	mu          sync.Mutex
	rowStates   map[rowKey]*rowState
	activeTasks map[taskKey]bool     // before commands in progress
	oneOffs     map[string]string    // service of each one-off container, by LabelTask
	exits       map[string]exitEvent // by container ID
	oomKills    map[oomSource]int    // not reported yet; each key has a running reportOOMKills
	running     int                  // operations in progress
	starts      int                  // how many of them are starts

	shuttingDown bool // StopWorkers has been called
}

// New returns a runner that does nothing until Run.
func New(cfg Config, views Views, propose Proposer, engine Engine) *Runner {
	if cfg.Interval <= 0 {
		cfg.Interval = DefaultInterval
	}
	if cfg.StopOrphansAfter <= 0 {
		cfg.StopOrphansAfter = DefaultStopOrphansAfter
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	r := &Runner{
		cfg: cfg, views: views, proposer: propose, engine: engine,
		log:    cfg.Logger.With("node", cfg.Node),
		wakeup: make(chan struct{}, 1), reconciled: make(chan struct{}),
		rowStates: map[rowKey]*rowState{}, activeTasks: map[taskKey]bool{}, oneOffs: map[string]string{}, exits: map[string]exitEvent{},
	}
	r.pins = newPinTracker()
	r.sharedCopies.filesDir = cfg.FilesDir
	r.records = openRecordStore(cfg.RecordDir)
	r.startTracker.seen = map[rowKey]*seenStart{}
	r.spares.due, r.oomKills = map[string]spareDue{}, map[oomSource]int{}
	r.metrics = newMetrics(r)
	return r
}

// Run reconciles until ctx is done, and returns nil once all its goroutines have exited. Containers
// keep running. Run may be called only once.
func (r *Runner) Run(ctx context.Context) error {
	if err := r.metrics.register(r.cfg.Registry); err != nil {
		return err
	}
	defer r.metrics.unregister(r.cfg.Registry)
	ctx, cancel := context.WithCancel(ctx)
	changes, unsubscribe := r.views.Subscribe()
	defer unsubscribe()
	if !r.waitForCluster(ctx) {
		cancel()
		return nil
	}
	r.witness.begin(time.Now(), bootTime())
	r.ops.Go(func() { r.watchEvents(ctx) })
	r.loop(ctx, changes)
	cancel()
	r.ops.Wait()

	_ = r.records.saveChanged() // the next process notices most changes again
	return nil
}

// Ready reports whether this process has adopted the existing containers, and has stopped those without
// a row or is waiting out their grace period.
func (r *Runner) Ready() bool {
	select {
	case <-r.reconciled:
		return true
	default:
		return false
	}
}

// Reconciled returns a channel that is closed when Ready becomes true.
func (r *Runner) Reconciled() <-chan struct{} { return r.reconciled }

// waitForCluster waits until this node is in a cluster and has its latest state. It returns false
// if ctx is done first.
func (r *Runner) waitForCluster(ctx context.Context) bool {
	for r.cfg.ClusterID() == "" {
		if !backoff.Sleep(ctx, joinPollInterval) {
			return false
		}
	}

	watchCtx, stopWatching := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { r.watchAddresses(watchCtx) })
	defer watching.Wait()
	defer stopWatching()

	for n := 1; ; n++ {
		err := r.cfg.CaughtUp(ctx)
		if err == nil {
			return true
		}

		if n == 1 && ctx.Err() == nil {
			r.log.Warn("waiting for the latest cluster state before changing containers", "reason", err)
		}
		if !backoff.Sleep(ctx, retryDelay(n)) {
			return false
		}
	}
}

func (r *Runner) loop(ctx context.Context, changes <-chan struct{}) {
	failures := 0
	var last time.Time
	for ctx.Err() == nil {
		if gap := passGap - time.Since(last); gap > 0 {
			backoff.Sleep(ctx, gap)
		}

		wait, err := r.pass(ctx)
		r.engineHealth.update(ctx, r.log, err)
		if err != nil {
			failures++
			r.reportEngineDown(ctx)
			backoff.Sleep(ctx, retryDelay(failures))
			continue
		}

		failures, last = 0, time.Now()
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-changes:
		case <-r.wakeup:
		case <-timer.C:
		}

		timer.Stop()
	}
}

// watchEvents triggers a pass for each engine event. When the stream ends, it reopens it and
// triggers a pass to catch any lost events.
func (r *Runner) watchEvents(ctx context.Context) {
	for n := 1; ctx.Err() == nil; n++ {
		for e := range r.engine.Events(ctx, r.nodeLabels()) {
			n = 1
			r.recordEvent(e)
			r.gate.recordEvent(e)
			if e.Kind == "oom" {
				r.countOOMKill(ctx, e)
			}
			r.wakeFor(e.Labels[LabelService])
		}
		backoff.Sleep(ctx, retryDelay(n))
		r.wake()
	}
}

// wake starts a full pass early.
func (r *Runner) wake() { r.wakeFor(allServices) }

// wakeFor starts a pass early, which lists at least the containers of a service.
func (r *Runner) wakeFor(service string) {
	r.changed.add(service)
	select {
	case r.wakeup <- struct{}{}:
	default:
	}
}

// retryDelay returns the jittered wait after the nth consecutive failure, counting from 1.
func retryDelay(n int) time.Duration {
	d := backoff.Doubled(minRetryDelay, n-1, maxRetryDelay)
	return d/2 + rand.N(d/2+1)
}

// engineHealth records why the engine is unavailable, and since when.
type engineHealth struct {
	mu     sync.Mutex
	reason string
	since  time.Time
}

// update records the result of a call to the engine and logs changes. A canceled call is not an
// engine failure.
func (h *engineHealth) update(ctx context.Context, log *slog.Logger, err error) {
	if err != nil && ctx.Err() != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case err != nil && h.reason == "":
		h.since = time.Now()
		log.Error("container engine is not responding, leaving containers unchanged: start it or check its log", "reason", err)
	case err == nil && h.reason != "":
		log.Info("container engine is responding again", "after", time.Since(h.since).Round(time.Millisecond))
	}
	h.reason = ""
	if err != nil {
		h.reason = fmt.Sprint(err)
	}
}

// Impaired returns why this node cannot manage its containers, and since when. The reason is empty
// if it can.
func (r *Runner) Impaired() (reason string, since time.Time) {
	r.engineHealth.mu.Lock()
	defer r.engineHealth.mu.Unlock()
	if r.engineHealth.reason == "" {
		return "", time.Time{}
	}
	return r.engineHealth.reason, r.engineHealth.since
}
