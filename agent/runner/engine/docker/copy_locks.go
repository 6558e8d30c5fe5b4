package docker

import (
	"slices"
	"sync"
	"time"

	"orch/agent/runner/engine"
)

// copyMemory is how long the end of a copy is remembered. It exceeds any health check that began before it.
const copyMemory = 10 * time.Minute

// copyLocks remembers which containers Docker may have locked for a copy, so that nobody takes the wait for a fault.
type copyLocks struct {
	mu   sync.Mutex
	list []*copyLock
}

type copyLock struct {
	container engine.Container
	ended     time.Time // zero until then
}

// record notes a copy until unlock is first called.
func (ls *copyLocks) record(c engine.Container) (unlock func()) {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	lock := &copyLock{container: c}
	ls.list = slices.DeleteFunc(ls.list, func(l *copyLock) bool {
		return !l.ended.IsZero() && time.Since(l.ended) > copyMemory
	})
	ls.list = append(ls.list, lock)

	return sync.OnceFunc(func() {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		lock.ended = time.Now()
	})
}

// lockedContainer returns a container as it was before a copy that is in progress.
func (ls *copyLocks) lockedContainer(id string) (engine.Container, bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	for _, l := range slices.Backward(ls.list) {
		if l.container.ID == id && l.ended.IsZero() {
			return l.container, true
		}
	}
	return engine.Container{}, false
}

// CopiedSince reports whether a copy may have kept commands out of the container with this name at any moment since t.
func (d *Engine) CopiedSince(name string, t time.Time) bool {
	d.copyLocks.mu.Lock()
	defer d.copyLocks.mu.Unlock()

	return slices.ContainsFunc(d.copyLocks.list, func(l *copyLock) bool {
		return l.container.Name == name && (l.ended.IsZero() || !l.ended.Before(t))
	})
}
