// Package worker makes the containers of this node match the rows of this node.
// The row is the order: there is no call from the leader that starts or stops
// anything. It owns every container that bears this cluster's and this node's
// labels, and reports what it sees of them through Observe commands.
//
// It promises: at most one operation at a time for each row, so that a slow one
// delays no other; a generation that has ended is never started again, unless nobody
// leads and it would stay dead; while the
// engine cannot be asked, nothing is reported as stopped; containers outlive the
// daemon and are adopted by their labels; what no row stands for is stopped, at
// the start before Ready. A full pass each interval is the truth, events and
// changes of the table only wake it early.
//
// It never chooses a node, a port or a number, never relaunches, never probes,
// and never touches a container without both labels, other than a stale one of
// this cluster that holds a name this node's row needs.
package worker

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/fsm"
)

// Defaults and limits of the worker's loop.
const (
	// DefaultInterval is the time between full passes: what a lost event costs.
	DefaultInterval = 2 * time.Second
	// DefaultStopOrphansAfter is how long a container without a row is left alone:
	// its last requests end in that time.
	DefaultStopOrphansAfter = 10 * time.Second
	// passGap is the least time between two passes, so that a storm of events
	// costs at most a hundred listings a second.
	passGap = 10 * time.Millisecond
	// joinPollInterval is the wait between looks for a cluster at the start.
	joinPollInterval = 100 * time.Millisecond
	// minRetryDelay and maxRetryDelay bound the back-off after an engine or a leader that
	// did not answer: half of an election first, an interval at most.
	minRetryDelay = 150 * time.Millisecond
	maxRetryDelay = 2 * time.Second
)

// Config is what a worker is told at its start.
type Config struct {
	Node   string // ID of this node, as in the rows
	HostIP string // address that containers are published on
	Proxy  string // host:port of this node's proxy, told to containers
	// Allowed are the paths of this machine that containers may have, and no others, nor what is
	// below them: a container that writes there could lead on from them.
	Allowed []string
	// Names is how a container finds others: DNS servers, ends of names, and hosts; nil for the
	// engine's own way.
	Names func() (servers, search, hosts []string)
	// NamesFor is Names for the containers of one spec, and is used instead where it is set.
	NamesFor  func(fsm.Spec) (servers, search, hosts []string)
	VolumeDir string // absolute; a service's volume is a folder below it
	FilesDir  string // absolute; the files of each container are in a folder below it
	// PrepareVolumes says why a container of that spec and number must not mount its volumes here,
	// or nil. Errors that Classify calls Unavailable are tried again. It may be nil.
	PrepareVolumes func(spec fsm.Spec, number int) error
	// WordsDir is where the last words of dead containers are kept; empty keeps none.
	WordsDir string
	// ClusterID is empty until this node is in a cluster.
	ClusterID func() string
	// CaughtUp returns once the view holds all that was committed when it was
	// called. The worker touches nothing before.
	CaughtUp func(context.Context) error
	// Reveal opens the secret values of a spec; nil is for specs without.
	Reveal func(fsm.Spec) (fsm.Spec, error)
	// Image is the image of a row in this engine. It waits while that is on its way; why says
	// that it can not be had. Nil goes by what the row names.
	Image func(ctx context.Context, r fsm.Revision) (id, why string, err error)
	// Alone says whether nobody has led for a while: what dies is started again here then,
	// on the same port. Moved is told where such a container answers. Both may be nil.
	Alone func() bool
	Moved func(row fsm.Container, addr string)
	// Spare creates a container under that name, for a later Run of s; nil where that gains nothing.
	Spare func(ctx context.Context, name string, s Spec) error
	// Classify says what an error of the engine means.
	Classify func(error) Cause

	StopOrphansAfter time.Duration // 0: DefaultStopOrphansAfter
	Interval         time.Duration // 0: DefaultInterval
	Logger           *slog.Logger
	Registry         prometheus.Registerer // nil: no metrics
}

// Views gives the newest table and a poke when it has changed.
type Views interface {
	View() *fsm.State
	Subscribe() (<-chan struct{}, func())
}

// Proposer commits a command, through the leader where this node does not lead.
type Proposer interface {
	Propose(ctx context.Context, c fsm.Command) (any, error)
}

// Worker reconciles this node's containers with its rows.
type Worker struct {
	cfg      Config
	views    Views
	proposer Proposer
	engine   Engine
	log      *slog.Logger
	metrics  *metrics

	kick         chan struct{} // 1-buffered
	reconciled   chan struct{} // closed once this process has reconciled
	ops          sync.WaitGroup
	engineHealth engineHealth
	spares       spareTracker
	sweeper      volumeSweeper
	hints        map[string]string // by ID of a dead container; of passes alone
	sweepFailed  bool              // the last pass could not remove files; of passes alone

	mu          sync.Mutex
	rowStates   map[rowKey]*rowState
	activeTasks map[taskKey]bool     // commands under way
	oneOffs     map[string]string    // the service of each, by its mark
	exits       map[string]exitEvent // by container ID
	running     int                  // operations under way
	starts      int                  // of these, starts
}

// New returns a worker that does nothing until Run.
func New(cfg Config, views Views, propose Proposer, engine Engine) *Worker {
	if cfg.Interval <= 0 {
		cfg.Interval = DefaultInterval
	}
	if cfg.StopOrphansAfter <= 0 {
		cfg.StopOrphansAfter = DefaultStopOrphansAfter
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	w := &Worker{
		cfg: cfg, views: views, proposer: propose, engine: engine,
		log:  cfg.Logger.With("node", cfg.Node),
		kick: make(chan struct{}, 1), reconciled: make(chan struct{}),
		rowStates: map[rowKey]*rowState{}, activeTasks: map[taskKey]bool{}, oneOffs: map[string]string{}, exits: map[string]exitEvent{},
	}
	w.spares.due = map[string]spareDue{}
	w.metrics = newMetrics(w)
	return w
}

// Run reconciles until ctx ends, and returns nil when all it started has ended.
// The containers go on running. It may be called once.
func (w *Worker) Run(ctx context.Context) error {
	if err := w.metrics.register(w.cfg.Registry); err != nil {
		return err
	}
	defer w.metrics.unregister(w.cfg.Registry)
	ctx, cancel := context.WithCancel(ctx)
	changes, unsubscribe := w.views.Subscribe()
	defer unsubscribe()
	if !w.waitForCluster(ctx) {
		cancel()
		return nil
	}
	w.ops.Go(func() { w.watchEvents(ctx) })
	w.loop(ctx, changes)
	cancel()
	w.ops.Wait()
	return nil
}

// Ready says whether this process has adopted what was there and stopped what no
// row stands for.
func (w *Worker) Ready() bool {
	select {
	case <-w.reconciled:
		return true
	default:
		return false
	}
}

// Reconciled is closed when Ready turns true.
func (w *Worker) Reconciled() <-chan struct{} { return w.reconciled }

// waitForCluster waits until this node is in a cluster and knows its newest table. It
// returns false when ctx ended first.
func (w *Worker) waitForCluster(ctx context.Context) bool {
	for w.cfg.ClusterID() == "" {
		if !sleep(ctx, joinPollInterval) {
			return false
		}
	}
	for n := 1; ; n++ {
		err := w.cfg.CaughtUp(ctx)
		if err == nil {
			return true
		}
		if n == 1 && ctx.Err() == nil {
			w.log.Warn("containers are left as they are until the newest table is known", "reason", err)
		}
		if !sleep(ctx, backoff(n)) {
			return false
		}
	}
}

func (w *Worker) loop(ctx context.Context, changes <-chan struct{}) {
	failures := 0
	var last time.Time
	for ctx.Err() == nil {
		if gap := passGap - time.Since(last); gap > 0 {
			sleep(ctx, gap)
		}
		wait, err := w.pass(ctx)
		w.engineHealth.update(ctx, w.log, err)
		if err != nil {
			failures++
			w.reportEngineDown(ctx)
			sleep(ctx, backoff(failures))
			continue
		}
		failures, last = 0, time.Now()
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-changes:
		case <-w.kick:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// watchEvents turns the engine's events into kicks. A stream that has ended is opened
// again, and what it may have lost is looked for.
func (w *Worker) watchEvents(ctx context.Context) {
	for n := 1; ctx.Err() == nil; n++ {
		for e := range w.engine.Events(ctx, w.nodeLabels()) {
			n = 1
			w.recordEvent(e)
			w.wake()
		}
		sleep(ctx, backoff(n))
		w.wake()
	}
}

func (w *Worker) wake() {
	select {
	case w.kick <- struct{}{}:
	default:
	}
}

// backoff is the wait after the n-th failure in a row, from 1, with jitter.
func backoff(n int) time.Duration {
	d := min(minRetryDelay<<min(n-1, 8), maxRetryDelay)
	return d/2 + rand.N(d/2+1)
}

// sleep waits for d and says whether ctx still lives.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

// engineHealth is why the engine cannot be asked, and since when.
type engineHealth struct {
	mu     sync.Mutex
	reason string
	since  time.Time
}

// update logs the change only. An engine that is not waited for has not failed.
func (i *engineHealth) update(ctx context.Context, log *slog.Logger, err error) {
	if err != nil && ctx.Err() != nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	switch {
	case err != nil && i.reason == "":
		i.since = time.Now()
		log.Error("the container engine does not answer: containers are left as they are; start it, or look at its log", "reason", err)
	case err == nil && i.reason != "":
		log.Info("the container engine answers again", "after", time.Since(i.since).Round(time.Millisecond))
	}
	i.reason = ""
	if err != nil {
		i.reason = fmt.Sprint(err)
	}
}

// Impaired returns why this node cannot look after its containers and since
// when; an empty reason is none.
func (w *Worker) Impaired() (reason string, since time.Time) {
	w.engineHealth.mu.Lock()
	defer w.engineHealth.mu.Unlock()
	if w.engineHealth.reason == "" {
		return "", time.Time{}
	}
	return w.engineHealth.reason, w.engineHealth.since
}
