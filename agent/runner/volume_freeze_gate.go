package runner

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// thawMemory is how long a thaw is remembered. It exceeds any listing or health check that began
// before it.
const thawMemory = 10 * time.Minute

// volumeGate keeps freezes apart from the starts and stops of the containers that they concern.
type volumeGate struct {
	mu       sync.Mutex
	freezes  []*volumeFreeze
	starting map[*pendingStart]bool
	stopping map[string]int       // stops in progress, by container ID
	thawed   map[string]time.Time // by container ID and by name
}

// volumeFreeze is a freeze from the moment at which it keeps containers from starting.
type volumeFreeze struct {
	keys  []string
	ended chan struct{}
	// The gate's mutex guards the rest.
	users    []VolumeUser // nil until they are about to be paused
	pausedAt time.Time    // zero until all are paused
	resumed  string       // a container that something else has resumed since
}

// pendingStart is a container that the engine has been, or is about to be, asked to start.
type pendingStart struct {
	name string
	keys []string
}

func overlaps(a, b []string) bool {
	return slices.ContainsFunc(a, func(key string) bool { return slices.Contains(b, key) })
}

func (f *volumeFreeze) pauses(container string) bool {
	return slices.ContainsFunc(f.users, func(u VolumeUser) bool { return u.ID == container || u.Name == container })
}

// whenClear waits until no freeze blocks the caller, and then calls enter with the mutex held.
func (g *volumeGate) whenClear(ctx context.Context, blocks func(*volumeFreeze) bool, enter func()) error {
	for {
		g.mu.Lock()
		i := slices.IndexFunc(g.freezes, blocks)
		if i < 0 {
			enter()
			g.mu.Unlock()
			return nil
		}
		f := g.freezes[i]
		g.mu.Unlock()
		select {
		case <-f.ended:
		case <-ctx.Done():
			return fmt.Errorf("wait for the copy of volume %s: %w", f.keys[0], ctx.Err())
		}
	}
}

// beginStart waits until none of the volumes is frozen. Call done when the container has started or
// exited.
func (g *volumeGate) beginStart(ctx context.Context, name string, keys []string) (done func(), err error) {
	s := &pendingStart{name, keys}
	err = g.whenClear(ctx, func(f *volumeFreeze) bool { return overlaps(f.keys, keys) }, func() {
		if g.starting == nil {
			g.starting = map[*pendingStart]bool{}
		}
		g.starting[s] = true
	})
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.starting, s)
	}, err
}

// beginStop waits until a container is not frozen, so that it gets its whole grace period.
func (g *volumeGate) beginStop(ctx context.Context, id string) (done func(), err error) {
	err = g.whenClear(ctx, func(f *volumeFreeze) bool { return f.pauses(id) }, func() {
		if g.stopping == nil {
			g.stopping = map[string]int{}
		}
		g.stopping[id]++
	})
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.stopping[id]--
		if g.stopping[id] <= 0 {
			delete(g.stopping, id)
		}
	}, err
}

// beginFreeze waits for other freezes of the volumes, and then keeps their users from starting.
func (g *volumeGate) beginFreeze(ctx context.Context, keys []string) (*volumeFreeze, error) {
	f := &volumeFreeze{keys: keys, ended: make(chan struct{})}
	return f, g.whenClear(ctx, func(other *volumeFreeze) bool { return overlaps(other.keys, keys) }, func() {
		g.freezes = append(g.freezes, f)
	})
}

// pendingStarts names the containers that were let through before f began, and may not be listed yet.
func (g *volumeGate) pendingStarts(f *volumeFreeze) (names []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for s := range g.starting {
		if overlaps(s.keys, f.keys) {
			names = append(names, s.name)
		}
	}
	return names
}

// claim makes users the containers of f. If one of them is stopping or belongs to another freeze,
// it returns that one's name instead.
func (g *volumeGate) claim(f *volumeFreeze, users []VolumeUser) (busy string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, u := range users {
		if g.stopping[u.ID] > 0 || slices.ContainsFunc(g.freezes, func(other *volumeFreeze) bool { return other.pauses(u.ID) }) {
			return u.Name
		}
	}
	f.users = users
	return ""
}

func (g *volumeGate) markPaused(f *volumeFreeze) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f.pausedAt = time.Now()
}

// recordEvent notices a frozen container that is resumed, even if it is then paused again.
func (g *volumeGate) recordEvent(e Event) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, f := range g.freezes {
		if e.Kind == "unpause" && f.pauses(e.ID) && !f.pausedAt.IsZero() && e.At.After(f.pausedAt) {
			f.resumed = e.Name
		}
	}
}

func (g *volumeGate) resumedEarly(f *volumeFreeze) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return f.resumed
}

func (g *volumeGate) endFreeze(f *volumeFreeze) {
	g.mu.Lock()
	defer g.mu.Unlock()
	thawed := map[string]time.Time{}
	for container, at := range g.thawed {
		if time.Since(at) < thawMemory {
			thawed[container] = at
		}
	}
	for _, u := range f.users {
		thawed[u.ID], thawed[u.Name] = time.Now(), time.Now()
	}
	g.thawed = thawed
	g.freezes = slices.DeleteFunc(g.freezes, func(other *volumeFreeze) bool { return other == f })
	close(f.ended)
}

// AwaitThaw returns when the container with this name or ID is not paused by FreezeVolumes.
func (r *Runner) AwaitThaw(ctx context.Context, container string) error {
	return r.gate.whenClear(ctx, func(f *volumeFreeze) bool { return f.pauses(container) }, func() {})
}

// FrozenSince reports whether FreezeVolumes had the container with this name or ID paused at any
// moment since t.
func (r *Runner) FrozenSince(container string, t time.Time) bool {
	g := &r.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.thawed[container].Before(t) || slices.ContainsFunc(g.freezes, func(f *volumeFreeze) bool { return f.pauses(container) })
}
