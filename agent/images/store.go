// Package images brings the images of the cluster to this node: what the table wants here is
// fetched from its registry, else from a node that has it, and this node hands its own on.
//
// It owns the names under which the engine keeps what was brought, and a folder for what is
// on its way. It promises: each image is fetched once, however many containers want it;
// what was begun and failed leaves nothing behind; an image that has a name of the user is never removed.
// It never decides which image a service has, and no registry is asked what a name means.
package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"orch/fsm"
)

// Limits of the keeper's loop.
const (
	// checkInterval is the time between two looks at what is here: somebody may remove it.
	checkInterval = 30 * time.Second
	// minRetryDelay, doubled up to maxRetryDelay, is the wait after a try that failed.
	minRetryDelay = 500 * time.Millisecond
	maxRetryDelay = time.Minute
	// failureThreshold is how many tries in a row fail until nobody waits for this node any more.
	failureThreshold = 3
	// maxConcurrentFetches is how many images are fetched at once: a line gets no faster by more.
	maxConcurrentFetches = 2
	// progressInterval is the time between two reports of how far a transfer is.
	progressInterval = 2 * time.Second
	// stallTimeout is how long a transfer may make no progress until it is given up.
	stallTimeout = 2 * time.Minute
	// proposeTimeout bounds one report.
	proposeTimeout = 2 * time.Second
)

// Config of a keeper.
type Config struct {
	Node string
	Dir  string // for what is on its way; its own
	// Repository begins the names under which the engine keeps what was brought, as orch/6b874a.
	Repository func() string
	// Settled says whether the table is known as it is now: what it does not name may go then.
	Settled func() bool
	// Disks are folders on the disks that fill with images.
	Disks func() []string
	// Room of the disk of a folder, in bytes; nil asks the kernel.
	Room func(dir string) (free, total int64, err error)
	// ContainerdStore reports whether the engine uses the containerd image store; nil means no.
	ContainerdStore func() bool
	// Download writes an image from its registry as an archive. It is needed with that store.
	Download func(ctx context.Context, name, digest string, w io.Writer) error
	// Programs: the engine has no images but programs, of which none can be fetched.
	Programs bool
	// Life ends when this node does: for work that outlives the request for it.
	Life   context.Context
	Logger *slog.Logger
}

// Views gives the newest table and a poke when it has changed.
type Views interface {
	View() *fsm.State
	Subscribe() (<-chan struct{}, func())
}

// Proposer commits a command.
type Proposer interface {
	Propose(ctx context.Context, c fsm.Command) (any, error)
}

// Local is an image in this node's engine; without an ID it is not there.
type Local struct {
	ID          string
	Fingerprint string
	Digest      string   // at its registry, where it came from one
	Layers      []string // digests, the lowest first
	Platform    string   // as linux/arm64
	Size        int64    // bytes
}

// Engine has images, by any of their names.
type Engine interface {
	Image(ctx context.Context, name string) (Local, error)
	Tag(ctx context.Context, id, name string) error
	// Untag removes a name and the image. It returns ErrInUse or ErrOnlyUntagged if the image stays.
	Untag(ctx context.Context, name string) error
	Names(ctx context.Context, repository string) ([]string, error)
	Mover
}

// Mover brings images in and out of an engine.
type Mover interface {
	Save(ctx context.Context, name string) (io.ReadCloser, error)
	Load(ctx context.Context, archive io.Reader) error
	// Stack says how many of these layers, from the lowest, need not be in an archive.
	Stack(ctx context.Context, layers []string) (int, error)
	Platform(ctx context.Context) (string, error)
}

// Registry fetches what a name means at its registry, by digest.
type Registry interface {
	// Pinned is the name of a digest in the engine.
	Pinned(name, digest string) string
	Pull(ctx context.Context, name, digest string, progress func(done, total int64)) error
}

// Peers are the other nodes.
type Peers interface {
	// About says what a node has under a key.
	About(ctx context.Context, node, key string) (Local, error)
	// Fetch brings that image without its lowest layers.
	Fetch(ctx context.Context, node, key string, without int) (io.ReadCloser, error)
}

// Keeper keeps the images of one node.
type Keeper struct {
	cfg      Config
	views    Views
	propose  Proposer
	engine   Engine
	registry Registry
	peers    Peers
	log      *slog.Logger
	cache    *layerCache
	wakeup   chan struct{} // 1-buffered
	slots    chan struct{}
	work     sync.WaitGroup

	mu           sync.Mutex
	tasks        map[string]*imageTask // by key
	closed       bool                  // nothing more is begun
	lowDisk      string                // which disk has little room, and since when
	lowDiskSince time.Time

	// Of Run alone: names that no revision needs, and when that was looked at last.
	unused         map[string]time.Time
	lastCollection time.Time
}

// imageTask is one image that shall be here.
type imageTask struct {
	id          string // in the engine, once it is here
	status      string // it came, or how far it is, or why it is not here
	failed      bool
	checked     bool // it has been looked for
	busy        bool
	failures    int // that failed in a row
	nextAttempt time.Time
	holders     int       // nodes that had it at the last try
	lastReport  time.Time // when its progress was
	changed     chan struct{}

	completeID     string // the ID that is known to be exportable
	completing     bool
	nextCompletion time.Time
}

// New returns a keeper that does nothing until Run.
func New(cfg Config, views Views, propose Proposer, engine Engine, registry Registry, peers Peers) *Keeper {
	if cfg.Room == nil {
		cfg.Room = diskSpace
	}
	return &Keeper{
		cfg: cfg, views: views, propose: propose, engine: engine, registry: registry, peers: peers, log: cfg.Logger,
		cache: newLayerCache(cfg.Dir), wakeup: make(chan struct{}, 1), slots: make(chan struct{}, maxConcurrentFetches), tasks: map[string]*imageTask{}, unused: map[string]time.Time{},
	}
}

// Run brings images until ctx or the node's life ends, and returns when all that it began has
// ended.
func (s *Keeper) Run(ctx context.Context) error {
	if err := s.cache.initDir(); err != nil {
		return err
	}
	changes, unsubscribe := s.views.Subscribe()
	defer unsubscribe()
	defer s.stopWorkers()
	for ctx.Err() == nil && s.cfg.Life.Err() == nil {
		timer := time.NewTimer(s.reconcile(ctx))
		select {
		case <-ctx.Done():
		case <-s.cfg.Life.Done():
		case <-changes:
		case <-s.wakeup:
		case <-timer.C:
		}
		timer.Stop()
	}
	return nil
}

func (s *Keeper) wake() {
	select {
	case s.wakeup <- struct{}{}:
	default:
	}
}

// reconcile begins what is to be fetched, tells what has changed, and returns when to look again.
func (s *Keeper) reconcile(ctx context.Context) time.Duration {
	v := s.views.View()
	if _, member := v.Node(s.cfg.Node); !member || v.AtLevel() < 5 {
		return checkInterval
	}
	wanted, now, next := v.Wanted(), time.Now(), checkInterval
	s.mu.Lock()
	for key, t := range s.tasks {
		if !slices.Contains(wanted, key) && !t.busy {
			t.update(func() { t.failed, t.status = true, "no revision names it any more" }) // whoever waits
			delete(s.tasks, key)
		}
	}
	var reports []fsm.HaveImage
	for _, key := range wanted {
		image, _ := v.Image(key)
		t := s.ensureTask(image)
		if !t.busy {
			next = min(next, max(t.nextAttempt.Sub(now), 0))
		}
		r, in := t.nextReport(image.On(s.cfg.Node), now)
		if in == 0 {
			t.lastReport = now
			r.Node, r.Key = s.cfg.Node, key
			reports = append(reports, r)
		}
		next = min(next, max(in, progressInterval))
	}
	s.mu.Unlock()
	for _, r := range reports {
		if !s.proposeReport(ctx, r) {
			next = min(next, minRetryDelay)
		}
	}
	s.cache.evictIdle(now)
	s.collectGarbage(ctx, v, now)
	return next
}

// ensureTask returns the task of an image, under way where it is time; the keeper's lock is held.
func (s *Keeper) ensureTask(image fsm.KeptImage) *imageTask {
	t := s.tasks[image.Key]
	if t == nil {
		t = &imageTask{changed: make(chan struct{})}
		s.tasks[image.Key] = t
	}
	holders := len(s.nodesWithImage(s.views.View(), image))
	if !t.busy && (!time.Now().Before(t.nextAttempt) || t.id == "" && holders > t.holders) {
		t.busy, t.holders = s.startWorker(func() { s.runTask(s.cfg.Life, image, t) }), holders
	}
	return t
}

// startWorker starts work that Run waits for, unless that has ended; the keeper's lock is held.
func (s *Keeper) startWorker(f func()) bool {
	if s.closed || s.cfg.Life.Err() != nil {
		return false
	}
	s.work.Go(f)
	return true
}

// stopWorkers waits for what was begun.
func (s *Keeper) stopWorkers() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.work.Wait()
}

// nextReport is what is to be told of t, where the table has said, and in how long; progress now
// and then. Nothing is due after an interval.
func (t *imageTask) nextReport(recorded fsm.Copy, now time.Time) (fsm.HaveImage, time.Duration) {
	r := fsm.HaveImage{Has: t.id != "", Failed: t.failed, Reason: t.status}
	switch {
	case !t.checked && t.status == "", r.Has && recorded.Has, r.Has == recorded.Has && r.Failed == recorded.Failed && r.Reason == recorded.Reason:
		return r, checkInterval
	case r.Has != recorded.Has || r.Failed != recorded.Failed || recorded.Reason == "":
		return r, 0
	}
	return r, max(0, t.lastReport.Add(progressInterval).Sub(now))
}

func (s *Keeper) proposeReport(ctx context.Context, r fsm.HaveImage) bool {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := s.propose.Propose(ctx, r)
	return err == nil || errors.Is(err, fsm.ErrStale)
}

// update changes t, and wakes who waits for it; the keeper's lock is held.
func (t *imageTask) update(change func()) {
	change()
	close(t.changed)
	t.changed = make(chan struct{})
}

// runTask finds or brings one image, and notes what became of that.
func (s *Keeper) runTask(ctx context.Context, image fsm.KeptImage, t *imageTask) {
	found, status, err := s.ensureImage(ctx, image, func(status string) {
		s.mu.Lock()
		t.status = status
		s.mu.Unlock()
		s.wake()
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.wake()
	t.busy = false
	if err != nil && ctx.Err() != nil {
		return
	}
	t.update(func() {
		if t.checked = true; !errors.Is(err, errEngineUnavailable) {
			t.id = found.ID
		}
		if status != "" { // it was fetched again
			t.completeID = ""
		}
		if err == nil {
			t.failed, t.failures, t.status, t.nextAttempt = false, 0, status, time.Now().Add(checkInterval)
			s.scheduleCompletion(image, t)
			return
		}
		t.failures++
		t.failed, t.status = t.failed || t.failures >= failureThreshold, err.Error()
		t.nextAttempt = time.Now().Add(min(minRetryDelay<<min(t.failures-1, 10), maxRetryDelay))
		if l := (Later{}); errors.As(err, &l) {
			t.failed, t.nextAttempt = true, l.At
		}
	})
	switch {
	case err == nil && status != "":
		s.log.Info("image is here", "image", image.Name, "key", image.Key, "reason", status)
	case err != nil && t.failures == failureThreshold:
		s.log.Warn("image can not be had; it is tried again", "image", image.Name, "key", image.Key, "reason", err)
	}
}

// ID is the image of a revision in this node's engine. It waits while that is on its way;
// why says that it can not be had.
func (s *Keeper) ID(ctx context.Context, r fsm.Revision) (id, why string, err error) {
	for {
		image, kept := s.views.View().Image(r.ImageKey())
		if !kept {
			return r.ImageID, "", nil // nobody knew it when it was applied
		}
		s.mu.Lock()
		t := s.ensureTask(image)
		id, changed := t.id, t.changed
		if t.failed {
			why = t.status
		}
		s.mu.Unlock()
		switch {
		case id != "":
			if found, err := s.engine.Image(ctx, id); err != nil || found.ID != "" {
				return id, "", err
			}
			s.markRemoved(t, id)
		case why != "":
			return "", why, nil
		}
		select {
		case <-ctx.Done():
			return "", "", fmt.Errorf("image %s is on its way: %w", image.Name, ctx.Err())
		case <-changed:
		}
	}
}

// markRemoved has an image that somebody has removed fetched again.
func (s *Keeper) markRemoved(t *imageTask, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.id == id {
		t.id, t.status, t.nextAttempt = "", "it was removed from outside", time.Time{}
		s.wake()
	}
}
