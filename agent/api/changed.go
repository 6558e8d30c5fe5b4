package api

import (
	"context"
	"net/http"
	"strconv"
	"sync"
)

// changedHeader says whether the commands of a request changed the state. It is absent if that is unknown.
const changedHeader = "Orch-Changed"

// effect is what commands did to the state. Of two effects, the greater describes both.
type effect int

const (
	effectNone effect = iota // there was no command
	effectUnchanged
	effectUnknown
	effectChanged
)

// effectRecorder collects the effect of the commands that are proposed or sent with a context.
type effectRecorder struct {
	response http.Header // nil in a client

	mu     sync.Mutex
	effect effect
}

type effectKey struct{}

func recordEffect(ctx context.Context, e effect) {
	if r, ok := ctx.Value(effectKey{}).(*effectRecorder); ok {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.effect = max(r.effect, e)
	}
}

// result returns whether the state has changed, and whether that is known.
func (r *effectRecorder) result() (changed, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.effect == effectChanged, r.effect == effectChanged || r.effect == effectUnchanged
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

// recordEffects gives each request an effectRecorder.
func recordEffects(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), effectKey{}, &effectRecorder{response: w.Header()})))
	})
}

// setChangedHeader reports the effect of a request so far. Only the handler's goroutine may call it.
func setChangedHeader(ctx context.Context) {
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
	before, lookupErr := c.Report(ctx) // for older nodes
	recorder := &effectRecorder{}
	if err := change(context.WithValue(ctx, effectKey{}, recorder)); err != nil {
		return false, err
	}
	if changed, known := recorder.result(); known {
		return !changed, nil
	}
	return lookupErr == nil && c.appliedWithoutEvent(ctx, before.AppliedIndex), nil
}
