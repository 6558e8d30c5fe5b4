package images

import (
	"context"
	"errors"
	"sync"
	"time"

	"orch/agent/api"
)

const (
	// lookupLifetime is how long the requests of one command share a result. After a long build or prompt,
	// the command gets a new one.
	lookupLifetime = time.Minute
	// maxSharedLookups limits the results that are kept. Beyond it, each request makes its own queries.
	maxSharedLookups = 4096
)

// sharedLookups keeps what the registries and the engine have said about images, so that a command with many services
// asks about each image once. Two commands never share a result, because a tag may have moved between them.
type sharedLookups struct {
	mu      sync.Mutex
	results map[lookupKey]*lookupResult
}

type lookupKey struct {
	command api.ImageLookups
	query   string
}

type lookupResult struct {
	mu    sync.Mutex // held during the query
	value any        // nil until a query has ended
}

// shareRegistryQuery returns the result of query, which runs once for each round of plans, and once for the changes.
// So a failure does not outlast its round.
func shareRegistryQuery[T any](ctx context.Context, l *sharedLookups, name string, query func() T) T {
	command := api.ImageLookupsOf(ctx)
	if command.ID == "" {
		return query()
	}
	return shareQuery(ctx, l.resultOf(lookupKey{command, name}), query)
}

// shareEngineQuery returns the result of query, which runs once for the round of plans that ctx belongs to.
func shareEngineQuery[T any](ctx context.Context, l *sharedLookups, name string, query func() T) T {
	command := api.ImageLookupsOf(ctx)
	if command.ID == "" || command.Round == 0 {
		return query()
	}
	return shareQuery(ctx, l.resultOf(lookupKey{command, name}), query)
}

// shareQuery also keeps a failure, so that a registry that does not respond is waited for once.
func shareQuery[T any](ctx context.Context, result *lookupResult, query func() T) T {
	result.mu.Lock()
	defer result.mu.Unlock()

	if value, known := result.value.(T); known {
		return value
	}

	value := query()
	if !errors.Is(ctx.Err(), context.Canceled) { // the client may send the request again
		result.value = value
	}
	return value
}

func (l *sharedLookups) resultOf(key lookupKey) *lookupResult {
	l.mu.Lock()
	defer l.mu.Unlock()

	if result, ok := l.results[key]; ok {
		return result
	}

	result := &lookupResult{}
	if len(l.results) >= maxSharedLookups {
		return result
	}

	if l.results == nil {
		l.results = map[lookupKey]*lookupResult{}
	}
	l.results[key] = result
	time.AfterFunc(lookupLifetime, func() { l.forget(key) })
	return result
}

func (l *sharedLookups) forget(key lookupKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.results, key)
}
