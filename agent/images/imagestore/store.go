// Package imagestore distributes the cluster's images. It fetches each image that this node needs from
// its registry, or else from a node that has it, and serves this node's images to the others.
//
// It owns the tags under which the engine stores fetched images, and a directory for transfers in
// progress. Each image is fetched once, however many containers need it. A failed transfer leaves
// nothing behind. An image that a user has tagged is never removed. The package never decides which
// image a service runs, and never resolves a tag at a registry.
package imagestore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// Limits of the store's reconcile loop.
const (
	// checkInterval is the time between checks that an image is still present. A user may have
	// removed it.
	checkInterval = 30 * time.Second
	// minRetryDelay is the delay after a failed attempt. It doubles up to maxRetryDelay.
	minRetryDelay = 500 * time.Millisecond
	maxRetryDelay = time.Minute
	// failureThreshold is the number of consecutive failures after which the cluster stops waiting
	// for this node.
	failureThreshold = 3
	// unreportedThreshold replaces it for errNotReported. These attempts take about half a minute.
	unreportedThreshold = 7
	// maxConcurrentFetches limits parallel fetches. More would only share the same bandwidth.
	maxConcurrentFetches = 2
	// progressInterval is the time between progress reports for a transfer.
	progressInterval = 2 * time.Second
	// stallTimeout is how long a transfer may make no progress before it is aborted.
	stallTimeout = 2 * time.Minute
	// proposeTimeout bounds one report.
	proposeTimeout = 2 * time.Second
)

// Config configures a Store.
type Config struct {
	Node string
	Dir  string // for transfers in progress; owned by the store
	// Repository returns the repository under which the engine stores fetched images, such as
	// orch/6b874a.
	Repository func() string
	// Settled reports whether this node's view is up to date. Unreferenced images are only removed
	// if it is.
	Settled func() bool
	// Disks returns a directory on each disk that stores images.
	Disks func() []string
	// DiskSpace returns the free and total bytes of a directory's disk. If it is nil, statfs is used.
	DiskSpace func(dir string) (free, total int64, err error)
	// ContainerdStore reports whether the engine uses the containerd image store; nil means no.
	ContainerdStore func() bool
	// Download writes an image from its registry as an archive. It is needed with that store.
	Download func(ctx context.Context, name, digest string, w io.Writer) error
	// QueryRegistry returns why an image could not be pulled, without pulling it; it may be nil.
	QueryRegistry func(ctx context.Context, name, digest string) error
	// Receive runs a transfer that adds an image with these new names to the engine, and returns when the
	// image is on disk. If it is nil, the transfer just runs.
	Receive func(ctx context.Context, names []string, transfer func() error) error
	// Sync writes the engine's images and tags to disk; it may be nil.
	Sync func() error
	// ProcessEngine is set for the process engine, which runs executables instead of images and cannot
	// fetch them.
	ProcessEngine bool
	// Lifetime is canceled when the node stops. It is the context for work that outlives a request.
	Lifetime context.Context
	Logger   *slog.Logger
}

// Views provides the latest cluster state and notifies subscribers of changes.
type Views interface {
	View() *fsm.State
	Subscribe() (<-chan struct{}, func())
}

// Proposer commits a command.
type Proposer interface {
	Propose(ctx context.Context, c fsm.Command) (any, error)
}

// LocalImage is an image in this node's engine. An empty ID means that the image is not present.
type LocalImage struct {
	ID          string
	Fingerprint string
	Digest      string   // registry digest, if the image was pulled
	Layers      []string // digests, lowest layer first
	Platform    string   // such as linux/arm64
	Size        int64    // bytes
}

// Engine looks up, tags and removes local images.
type Engine interface {
	Image(ctx context.Context, name string) (LocalImage, error)
	Tag(ctx context.Context, id, name string) error
	// Untag removes a name and the image. It returns ErrInUse or ErrOnlyUntagged if the image stays.
	Untag(ctx context.Context, name string) error
	Names(ctx context.Context, repository string) ([]string, error)
	ImageTransferer
}

// ImageTransferer exports images from an engine and imports them into it.
type ImageTransferer interface {
	Save(ctx context.Context, name string) (io.ReadCloser, error)
	Load(ctx context.Context, archive io.Reader) error
	// CountBaseLayers returns how many of the layers, counted from the lowest, can be omitted from an
	// archive.
	CountBaseLayers(ctx context.Context, layers []string) (int, error)
	Platform(ctx context.Context) (string, error)
}

// Registry pulls images by digest.
type Registry interface {
	// Pinned returns the engine's name for the image with the given digest.
	Pinned(name, digest string) string
	Pull(ctx context.Context, name, digest string, progress func(done, total int64)) error
}

// Peers fetches images from other nodes.
type Peers interface {
	// Inspect describes the image that a node has under key.
	Inspect(ctx context.Context, node, key string) (LocalImage, error)
	// Fetch streams that image as an archive, omitting the given number of lowest layers.
	Fetch(ctx context.Context, node, key string, without int) (io.ReadCloser, error)
}

// Store manages the images of one node.
type Store struct {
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
	closed       bool                  // no new workers are started
	lowDisk      string                // describes the disk that is low on space; empty if none is
	lowDiskSince time.Time

	// previewTags has the tags of images that were pushed only for previews, and not offered since.
	previewTags sync.Map
	// loadingUploads has the keys of the uploads that the engine is loading, by their temporary tags.
	loadingUploads sync.Map
	// freedCopies has the fsm.ImageCopy that the state had for each image when freeDiskSpace removed it, by key.
	freedCopies sync.Map

	// Used only by Run: since when each tag has been unreferenced, and when garbage was last
	// collected.
	unused         map[string]time.Time
	lastCollection time.Time
}

// imageTask tracks one image that this node needs.
type imageTask struct {
	id          string // image ID in the engine; empty until it is present
	status      string // where it came from, its progress, or why it is missing
	failed      bool
	checked     bool // at least one attempt has finished
	busy        bool
	failures    int // consecutive failed attempts
	nextAttempt time.Time
	holders     int       // number of nodes that had it at the last attempt
	lastReport  time.Time // when progress was last reported
	changed     chan struct{}

	completeID     string // the ID that is known to be exportable
	completing     bool
	nextCompletion time.Time
}

// New returns a Store. It starts nothing until Run is called.
func New(cfg Config, views Views, propose Proposer, engine Engine, registry Registry, peers Peers) *Store {
	if cfg.DiskSpace == nil {
		cfg.DiskSpace = diskSpace
	}
	if cfg.Receive == nil {
		cfg.Receive = func(_ context.Context, _ []string, transfer func() error) error { return transfer() }
	}
	if cfg.Sync == nil {
		cfg.Sync = func() error { return nil }
	}
	return &Store{
		cfg: cfg, views: views, propose: propose, engine: engine, registry: registry, peers: peers, log: cfg.Logger,
		cache: newLayerCache(cfg.Dir), wakeup: make(chan struct{}, 1), slots: make(chan struct{}, maxConcurrentFetches),
		tasks: map[string]*imageTask{}, unused: map[string]time.Time{},
	}
}

// Run fetches images until ctx is canceled or the node stops. It returns when all its workers have
// finished.
func (s *Store) Run(ctx context.Context) error {
	if err := s.cache.initDir(); err != nil {
		return err
	}

	changes, unsubscribe := s.views.Subscribe()
	defer unsubscribe()
	defer s.stopWorkers()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	s.work.Go(func() { s.runChecks(ctx) })
	for ctx.Err() == nil && s.cfg.Lifetime.Err() == nil {
		timer := time.NewTimer(s.reconcile(ctx))
		select {
		case <-ctx.Done():
		case <-s.cfg.Lifetime.Done():
		case <-changes:
		case <-s.wakeup:
		case <-timer.C:
		}
		timer.Stop()
	}

	return nil
}

func (s *Store) wake() {
	select {
	case s.wakeup <- struct{}{}:
	default:
	}
}

// reconcile starts the fetches that are due, reports changes, and returns the delay until the next
// pass.
func (s *Store) reconcile(ctx context.Context) time.Duration {
	v := s.views.View()
	if _, member := v.Node(s.cfg.Node); !member || v.AtLevel() < 5 {
		return checkInterval
	}

	wanted := v.ImagesToFetch(s.cfg.Node)
	now := time.Now()
	s.notePreviewTags(v)
	var reports []fsm.HaveImage

	s.mu.Lock()
	for key, t := range s.tasks {
		if !slices.Contains(wanted, key) && !t.busy {
			if image, kept := v.Image(key); kept && t.id != "" && !image.On(s.cfg.Node).Has {
				reports = append(reports, fsm.HaveImage{Node: s.cfg.Node, Key: key, Has: true})
			}
			status := cmp.Or(t.status, "no revision uses the image any more")
			t.update(func() { t.failed, t.status = true, status }) // wakes any waiters
			delete(s.tasks, key)
		}
	}

	next := checkInterval
	for _, key := range wanted {
		image, _ := v.Image(key)
		t := s.ensureTask(image)
		if !t.busy {
			next = min(next, max(t.nextAttempt.Sub(now), 0))
		}

		r, delay := t.nextReport(image.On(s.cfg.Node), now)
		if delay == 0 {
			t.lastReport = now
			r.Node, r.Key = s.cfg.Node, key
			reports = append(reports, r)
		}
		next = min(next, max(delay, progressInterval))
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

// ensureTask returns the task for an image and starts an attempt if one is due. The caller must
// hold s.mu.
func (s *Store) ensureTask(image fsm.KeptImage) *imageTask {
	t := s.tasks[image.Key]
	if t == nil {
		t = &imageTask{changed: make(chan struct{})}
		s.tasks[image.Key] = t
	}
	holders := len(s.nodesWithImage(s.views.View(), image))
	isDue := !time.Now().Before(t.nextAttempt)
	hasNewSource := t.id == "" && holders > t.holders
	if !t.busy && (isDue || hasNewSource) {
		t.busy, t.holders = s.startWorker(func() { s.runTask(s.cfg.Lifetime, image, t) }), holders
	}
	return t
}

// startWorker runs f in a goroutine that Run waits for. It returns false if the store is stopping.
// The caller must hold s.mu.
func (s *Store) startWorker(f func()) bool {
	if s.closed || s.cfg.Lifetime.Err() != nil {
		return false
	}
	s.work.Go(f)
	return true
}

// stopWorkers prevents new workers from starting and waits for the running ones.
func (s *Store) stopWorkers() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.work.Wait()
}

// nextReport returns the task's report and the delay until it is due, given what the cluster state
// has recorded. Progress updates are rate-limited. If there is nothing to report, the delay is
// checkInterval.
func (t *imageTask) nextReport(recorded fsm.ImageCopy, now time.Time) (fsm.HaveImage, time.Duration) {
	r := fsm.HaveImage{Has: t.id != "", Failed: t.failed, Reason: t.status}
	switch {
	case !t.checked && t.status == "", r.Has && recorded.Has, r.Has == recorded.Has && r.Failed == recorded.Failed && r.Reason == recorded.Reason:
		return r, checkInterval
	case r.Has != recorded.Has || r.Failed != recorded.Failed || recorded.Reason == "":
		return r, 0
	}
	return r, max(0, t.lastReport.Add(progressInterval).Sub(now))
}

func (s *Store) proposeReport(ctx context.Context, r fsm.HaveImage) bool {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := s.propose.Propose(ctx, r)
	return err == nil || errors.Is(err, fsm.ErrStale)
}

// update applies change to t and wakes its waiters. The caller must hold the store's lock.
func (t *imageTask) update(change func()) {
	change()
	close(t.changed)
	t.changed = make(chan struct{})
}

// runTask makes one attempt to find or fetch an image and records the result.
func (s *Store) runTask(ctx context.Context, image fsm.KeptImage, t *imageTask) {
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

	threshold := failureThreshold
	if errors.Is(err, errNotReported) {
		threshold = unreportedThreshold
	}

	t.update(func() {
		t.checked = true
		if !errors.Is(err, errEngineUnavailable) {
			t.id = found.ID
		}

		if status != "" { // it was fetched again
			t.completeID = ""
		}
		if err == nil {
			t.failed = false
			t.failures = 0
			t.status = status
			t.nextAttempt = time.Now().Add(checkInterval)
			s.scheduleCompletion(image, t)
			return
		}

		t.failures++
		t.failed, t.status = t.failed || t.failures >= threshold, err.Error()
		t.nextAttempt = time.Now().Add(backoff.Doubled(minRetryDelay, t.failures-1, maxRetryDelay))
		if l := (RetryLaterError{}); errors.As(err, &l) {
			t.failed, t.nextAttempt = true, l.At
		}
	})
	switch {
	case err == nil && status != "":
		s.log.Info("fetched image", "image", image.Name, "key", image.Key, "reason", status)
	case err != nil && t.failures == threshold:
		s.log.Warn("failed to fetch image; will retry", "image", image.Name, "key", image.Key, "reason", err)
	}
}
