package api

import (
	"context"
	"net/http"
	"strconv"
	"sync/atomic"
)

// changedHeader reports whether the commands of a request changed the state. It is absent if that is unknown.
const changedHeader = "Orch-Changed"

// What a command did to the state.
const (
	effectUnchanged = 1 << iota
	effectChanged
	effectUnknown
)

// effectRecorder collects the effects of the commands that are proposed or sent with a context.
type effectRecorder struct {
	seen atomic.Uint32
	// committed is set once a write of the request has succeeded, whatever its effect.
	committed atomic.Bool
	response  http.Header // nil in a client
}

type effectKey struct{}

// WithEffectRecorder returns a context that collects the effects of a request's writes, for SetChangedHeader.
func WithEffectRecorder(ctx context.Context, response http.Header) context.Context {
	return context.WithValue(ctx, effectKey{}, &effectRecorder{response: response})
}

func recordEffect(ctx context.Context, effect uint32) {
	if r, ok := ctx.Value(effectKey{}).(*effectRecorder); ok {
		r.seen.Or(effect)
	}
}

// RecordUnknownEffect notes that a write with ctx may or may not have changed the state.
func RecordUnknownEffect(ctx context.Context) { recordEffect(ctx, effectUnknown) }

// RecordCommit notes that a write of the request has succeeded.
func RecordCommit(ctx context.Context) {
	if r, ok := ctx.Value(effectKey{}).(*effectRecorder); ok {
		r.committed.Store(true)
	}
}

// HasCommitted reports whether an earlier write of the request has succeeded.
func HasCommitted(ctx context.Context) bool {
	r, ok := ctx.Value(effectKey{}).(*effectRecorder)
	return ok && r.committed.Load()
}

// result returns whether any command has changed the state, and whether that is known.
func (r *effectRecorder) result() (changed, known bool) {
	seen := r.seen.Load()
	changed = seen&effectChanged != 0
	return changed, changed || seen == effectUnchanged
}

// RecordChange is how a Proposer tells the server whether a command that it has committed with ctx
// changed the state. If it never does, the server reports nothing.
func RecordChange(ctx context.Context, changed bool) {
	if changed {
		recordEffect(ctx, effectChanged)
	} else {
		recordEffect(ctx, effectUnchanged)
	}
}

// recordResponse records the effect that a node reports for a write.
func recordResponse(ctx context.Context, response http.Header) {
	if changed, err := strconv.ParseBool(response.Get(changedHeader)); err == nil {
		RecordChange(ctx, changed)
	} else {
		recordEffect(ctx, effectUnknown)
	}
}

// SetChangedHeader reports the effect of a request so far. Only the handler's goroutine may call it.
func SetChangedHeader(ctx context.Context) {
	r, ok := ctx.Value(effectKey{}).(*effectRecorder)
	if !ok {
		return
	}
	if changed, known := r.result(); known {
		r.response.Set(changedHeader, strconv.FormatBool(changed))
	} else {
		r.response.Del(changedHeader)
	}
}

// RunChange calls change, and reports whether the writes that it makes with its context found nothing
// to change in the cluster's state. If that is unknown, it reports false.
func (c *Client) RunChange(ctx context.Context, change func(context.Context) error) (unchanged bool, err error) {
	recorder := &effectRecorder{}
	if err := change(context.WithValue(ctx, effectKey{}, recorder)); err != nil {
		return false, err
	}
	changed, known := recorder.result()
	return known && !changed, nil
}
