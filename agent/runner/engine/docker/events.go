package docker

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/docker/docker/api/types/events"

	"orch/agent/lib/backoff"
	"orch/agent/runner/engine"
)

// eventsRetryDelay is the wait before a broken event stream is reopened.
const eventsRetryDelay = 100 * time.Millisecond

// Events returns the events of the containers that have all the labels. The engine's stream breaks
// easily and may lose events. It is then reopened from where it stopped, and a Resync event tells
// the reader to list the containers again. The channel is closed when ctx is done.
func (d *Engine) Events(ctx context.Context, labels map[string]string) <-chan engine.Event {
	out := make(chan engine.Event, engine.EventBuffer)
	go func() {
		defer close(out)
		since, gap := time.Now(), false
		for ctx.Err() == nil {
			since = d.streamEvents(ctx, labels, since, gap, out)
			gap = true
			d.recordDisconnect()
			backoff.Sleep(ctx, eventsRetryDelay)
		}
	}()
	return out
}

// streamEvents forwards events until the stream breaks, and returns the time to resume from. After
// a gap it sends Resync as soon as no more events can be missed.
func (d *Engine) streamEvents(ctx context.Context, labels map[string]string, since time.Time, gap bool, out chan<- engine.Event) time.Time {
	if d.connect(ctx) != nil {
		return since
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	f := labelFilter(labels)
	f.Add("type", string(events.ContainerEventType))

	for _, kind := range []events.Action{
		events.ActionStart, events.ActionDie, events.ActionKill, events.ActionStop, events.ActionPause,
		events.ActionUnPause, events.ActionOOM, events.ActionDestroy,
	} {
		f.Add("event", string(kind))
	}

	opts := events.ListOptions{Filters: f, Since: fmt.Sprintf("%d.%09d", since.Unix(), since.Nanosecond())}
	in, errs := d.api().Events(ctx, opts) // returns once the engine has responded
	select {
	case <-errs:
		return since
	default:
	}

	if gap {
		engine.SendEvent(ctx, out, engine.Event{Kind: engine.Resync, At: time.Now()})
	}

	for {
		select {
		case <-errs:
			return since
		case e := <-in:
			since = time.Unix(0, e.TimeNano+1)
			engine.SendEvent(ctx, out, eventFromMessage(e))
		}
	}
}

func eventFromMessage(e events.Message) engine.Event {
	labels := maps.Clone(e.Actor.Attributes)
	name := labels["name"]
	// Remove the attributes that the engine mixes in with the labels. exitCode stays, for readers
	// that learn of an exit before listings show it.
	for _, k := range []string{"name", "image", "signal"} {
		delete(labels, k)
	}
	return engine.Event{Name: name, ID: e.Actor.ID, Kind: string(e.Action), Labels: labels,
		At: time.Unix(0, e.TimeNano)}
}
