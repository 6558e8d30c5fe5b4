package ui

import (
	"crypto/rand"
	"crypto/subtle"
	"slices"
	"sync"
	"time"
)

// Limits of unused links and previews. The oldest is dropped first.
const (
	oneTimeLifetime   = 15 * time.Minute
	maxOneTimeEntries = 64
)

func newSecret() string { return rand.Text() }

func sameSecret(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// oneTimeStore keeps values under random keys, each of which works once.
type oneTimeStore[T any] struct {
	mu      sync.Mutex
	entries []oneTimeEntry[T]
}

type oneTimeEntry[T any] struct {
	key     string
	expires time.Time
	value   T
}

func (s *oneTimeStore[T]) add(value T) (key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.entries) == maxOneTimeEntries {
		s.entries = slices.Delete(s.entries, 0, 1)
	}
	key = newSecret()
	// Round selects the wall clock, which also advances while a laptop sleeps.
	s.entries = append(s.entries, oneTimeEntry[T]{key, time.Now().Add(oneTimeLifetime).Round(0), value})
	return key
}

func (s *oneTimeStore[T]) take(key string) (value T, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, e := range s.entries {
		if sameSecret(e.key, key) {
			s.entries = slices.Delete(s.entries, i, i+1)
			return e.value, time.Now().Before(e.expires)
		}
	}
	return value, false
}
