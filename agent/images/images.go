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
	// interval is the time between two looks at what is here: somebody may remove it.
	interval = 30 * time.Second
	// retryFirst, doubled up to retryMost, is the wait after a try that failed.
	retryFirst = 500 * time.Millisecond
	retryMost  = time.Minute
	// patience is how many tries in a row fail until nobody waits for this node any more.
	patience = 3
	// fetches is how many images are fetched at once: a line gets no faster by more.
	fetches = 2
	// tellEvery is the time between two reports of how far a transfer is.
	tellEvery = 2 * time.Second
	// stall is how long a transfer may make no progress until it is given up.
	stall = 2 * time.Minute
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
	Room func(dir string) (free, all int64, err error)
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
	Pull(ctx context.Context, name, digest string, progress func(done, all int64)) error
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
	shelf    *shelf
	kick     chan struct{} // 1-buffered
	slots    chan struct{}
	work     sync.WaitGroup

	mu         sync.Mutex
	tasks      map[string]*task // by key
	closed     bool             // nothing more is begun
	short      string           // which disk has little room, and since when
	shortSince time.Time

	// Of Run alone: names that no revision needs, and when that was looked at last.
	unused map[string]time.Time
	swept  time.Time
}

// task is one image that shall be here.
type task struct {
	id      string // in the engine, once it is here
	how     string // it came, or how far it is, or why it is not here
	failed  bool
	known   bool // it has been looked for
	busy    bool
	tries   int // that failed in a row
	again   time.Time
	holders int       // nodes that had it at the last try
	told    time.Time // when its progress was
	changed chan struct{}

	completeID    string // the ID that is known to be exportable
	completing    bool
	completeAgain time.Time
}

// New returns a keeper that does nothing until Run.
func New(cfg Config, views Views, propose Proposer, engine Engine, registry Registry, peers Peers) *Keeper {
	if cfg.Room == nil {
		cfg.Room = room
	}
	return &Keeper{
		cfg: cfg, views: views, propose: propose, engine: engine, registry: registry, peers: peers, log: cfg.Logger,
		shelf: newShelf(cfg.Dir), kick: make(chan struct{}, 1), slots: make(chan struct{}, fetches), tasks: map[string]*task{}, unused: map[string]time.Time{},
	}
}

// Run brings images until ctx or the node's life ends, and returns when all that it began has
// ended.
func (k *Keeper) Run(ctx context.Context) error {
	if err := k.shelf.empty(); err != nil {
		return err
	}
	pokes, end := k.views.Subscribe()
	defer end()
	defer k.end()
	for ctx.Err() == nil && k.cfg.Life.Err() == nil {
		timer := time.NewTimer(k.pass(ctx))
		select {
		case <-ctx.Done():
		case <-k.cfg.Life.Done():
		case <-pokes:
		case <-k.kick:
		case <-timer.C:
		}
		timer.Stop()
	}
	return nil
}

func (k *Keeper) wake() {
	select {
	case k.kick <- struct{}{}:
	default:
	}
}

// pass begins what is to be fetched, tells what has changed, and returns when to look again.
func (k *Keeper) pass(ctx context.Context) time.Duration {
	v := k.views.View()
	if _, member := v.Node(k.cfg.Node); !member || v.AtLevel() < 5 {
		return interval
	}
	wanted, now, next := v.Wanted(), time.Now(), interval
	k.mu.Lock()
	for key, t := range k.tasks {
		if !slices.Contains(wanted, key) && !t.busy {
			t.set(func() { t.failed, t.how = true, "no revision names it any more" }) // whoever waits
			delete(k.tasks, key)
		}
	}
	var reports []fsm.HaveImage
	for _, key := range wanted {
		image, _ := v.Image(key)
		t := k.task(image)
		if !t.busy {
			next = min(next, max(t.again.Sub(now), 0))
		}
		r, in := t.report(image.On(k.cfg.Node), now)
		if in == 0 {
			t.told = now
			r.Node, r.Key = k.cfg.Node, key
			reports = append(reports, r)
		}
		next = min(next, max(in, tellEvery))
	}
	k.mu.Unlock()
	for _, r := range reports {
		if !k.tell(ctx, r) {
			next = min(next, retryFirst)
		}
	}
	k.shelf.sweep(now)
	k.sweep(ctx, v, now)
	return next
}

// task returns the task of an image, under way where it is time; the keeper's lock is held.
func (k *Keeper) task(image fsm.KeptImage) *task {
	t := k.tasks[image.Key]
	if t == nil {
		t = &task{changed: make(chan struct{})}
		k.tasks[image.Key] = t
	}
	holders := len(k.holders(k.views.View(), image))
	if !t.busy && (!time.Now().Before(t.again) || t.id == "" && holders > t.holders) {
		t.busy, t.holders = k.begin(func() { k.look(k.cfg.Life, image, t) }), holders
	}
	return t
}

// begin starts work that Run waits for, unless that has ended; the keeper's lock is held.
func (k *Keeper) begin(f func()) bool {
	if k.closed || k.cfg.Life.Err() != nil {
		return false
	}
	k.work.Go(f)
	return true
}

// end waits for what was begun.
func (k *Keeper) end() {
	k.mu.Lock()
	k.closed = true
	k.mu.Unlock()
	k.work.Wait()
}

// report is what is to be told of t, where the table has said, and in how long; progress now
// and then. Nothing is due after an interval.
func (t *task) report(said fsm.Copy, now time.Time) (fsm.HaveImage, time.Duration) {
	r := fsm.HaveImage{Has: t.id != "", Failed: t.failed, Reason: t.how}
	switch {
	case !t.known && t.how == "", r.Has && said.Has, r.Has == said.Has && r.Failed == said.Failed && r.Reason == said.Reason:
		return r, interval
	case r.Has != said.Has || r.Failed != said.Failed || said.Reason == "":
		return r, 0
	}
	return r, max(0, t.told.Add(tellEvery).Sub(now))
}

func (k *Keeper) tell(ctx context.Context, r fsm.HaveImage) bool {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := k.propose.Propose(ctx, r)
	return err == nil || errors.Is(err, fsm.ErrStale)
}

// set changes t, and wakes who waits for it; the keeper's lock is held.
func (t *task) set(change func()) {
	change()
	close(t.changed)
	t.changed = make(chan struct{})
}

// look finds or brings one image, and notes what became of that.
func (k *Keeper) look(ctx context.Context, image fsm.KeptImage, t *task) {
	found, how, err := k.bring(ctx, image, func(how string) {
		k.mu.Lock()
		t.how = how
		k.mu.Unlock()
		k.wake()
	})
	k.mu.Lock()
	defer k.mu.Unlock()
	defer k.wake()
	t.busy = false
	if err != nil && ctx.Err() != nil {
		return
	}
	t.set(func() {
		if t.known = true; !errors.Is(err, errUnknown) {
			t.id = found.ID
		}
		if how != "" { // it was fetched again
			t.completeID = ""
		}
		if err == nil {
			t.failed, t.tries, t.how, t.again = false, 0, how, time.Now().Add(interval)
			k.completeLater(image, t)
			return
		}
		t.tries++
		t.failed, t.how = t.failed || t.tries >= patience, err.Error()
		t.again = time.Now().Add(min(retryFirst<<min(t.tries-1, 10), retryMost))
		if l := (Later{}); errors.As(err, &l) {
			t.failed, t.again = true, l.At
		}
	})
	switch {
	case err == nil && how != "":
		k.log.Info("image is here", "image", image.Name, "key", image.Key, "reason", how)
	case err != nil && t.tries == patience:
		k.log.Warn("image can not be had; it is tried again", "image", image.Name, "key", image.Key, "reason", err)
	}
}

// ID is the image of a revision in this node's engine. It waits while that is on its way;
// why says that it can not be had.
func (k *Keeper) ID(ctx context.Context, r fsm.Revision) (id, why string, err error) {
	for {
		image, kept := k.views.View().Image(r.ImageKey())
		if !kept {
			return r.ImageID, "", nil // nobody knew it when it was applied
		}
		k.mu.Lock()
		t := k.task(image)
		id, changed := t.id, t.changed
		if t.failed {
			why = t.how
		}
		k.mu.Unlock()
		switch {
		case id != "":
			if found, err := k.engine.Image(ctx, id); err != nil || found.ID != "" {
				return id, "", err
			}
			k.lost(t, id)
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

// lost has an image that somebody has removed fetched again.
func (k *Keeper) lost(t *task, id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if t.id == id {
		t.id, t.how, t.again = "", "it was removed from outside", time.Time{}
		k.wake()
	}
}
