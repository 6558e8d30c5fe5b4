package process

import (
	"context"
	"sync"
	"time"

	"orch/agent/runner/engine"
)

// eventHub delivers events to subscribers. A slow subscriber loses events and is notified of that.
type eventHub struct {
	mu   sync.Mutex
	subs map[*subscriber]struct{}
}

type subscriber struct {
	labels map[string]string
	in     chan engine.Event
	lost   bool // guarded by eventHub.mu
}

// publish sends e to the matching subscribers without blocking.
func (h *eventHub) publish(e engine.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for s := range h.subs {
		if !engine.HasLabels(e.Labels, s.labels) {
			continue
		}
		select {
		case s.in <- e:
		default:
			s.lost = true
		}
	}
}

// takeLost reports whether s has lost events, and clears the flag.
func (h *eventHub) takeLost(s *subscriber) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	was := s.lost
	s.lost = false
	return was
}

// Events returns the events of the containers that have all the labels. A reader that is too slow
// loses events and gets a Resync event. The channel is closed when ctx is done.
func (p *Engine) Events(ctx context.Context, labels map[string]string) <-chan engine.Event {
	h := &p.hub
	s := &subscriber{labels: labels, in: make(chan engine.Event, engine.EventBuffer)}

	h.mu.Lock()
	if h.subs == nil {
		h.subs = map[*subscriber]struct{}{}
	}
	h.subs[s] = struct{}{}
	h.mu.Unlock()

	out := make(chan engine.Event)
	go func() {
		defer close(out)
		defer func() {
			h.mu.Lock()
			delete(h.subs, s)
			h.mu.Unlock()
		}()

		for {
			select {
			case <-ctx.Done():
				return
			case e := <-s.in:
				engine.SendEvent(ctx, out, e)
			}
			if h.takeLost(s) {
				engine.SendEvent(ctx, out, engine.Event{Kind: engine.Resync, At: time.Now()})
			}
		}
	}()

	return out
}
