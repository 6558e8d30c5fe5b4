package engine

import (
	"context"
	"fmt"
	"sync"
)

// NameLocks serializes operations on a container name. Of two concurrent Runs, the second must
// adopt the container that the first started, and not remove it while it is being created.
type NameLocks struct {
	mu   sync.Mutex
	held map[string]chan struct{}
}

// Lock acquires the lock for name. The caller must call unlock.
func (n *NameLocks) Lock(ctx context.Context, name string) (unlock func(), err error) {
	for {
		n.mu.Lock()
		busy, taken := n.held[name]
		if !taken {
			if n.held == nil {
				n.held = map[string]chan struct{}{}
			}

			done := make(chan struct{})
			n.held[name] = done
			n.mu.Unlock()

			return func() {
				n.mu.Lock()
				delete(n.held, name)
				n.mu.Unlock()
				close(done)
			}, nil
		}
		n.mu.Unlock()

		select {
		case <-busy:
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for another operation on %s: %w", name, context.Cause(ctx))
		}
	}
}
