package proxy

import (
	"math"
	"net/http"
	"strconv"
	"sync"
	"time"
)

const (
	// maxLimitedClients limits the clients that a node tracks for one service.
	maxLimitedClients = 50_000
	// evictionSample is how many clients are examined to make room for a new one.
	evictionSample = 8
)

// rateLimiter has a token bucket for each client, stored as the time at which it is full again.
type rateLimiter struct {
	interval time.Duration // to gain one token
	capacity time.Duration // to fill an empty bucket

	mu     sync.Mutex
	now    time.Duration // the latest time seen, since concurrent requests arrive out of order
	fullAt map[clientKey]time.Duration
}

func newRateLimiter(limit RateLimit) *rateLimiter {
	interval := max(limit.Per/time.Duration(limit.Requests), 1)
	return &rateLimiter{interval: interval, capacity: interval * time.Duration(limit.Requests), fullAt: map[clientKey]time.Duration{}}
}

// take spends one of the client's tokens and returns 0, or returns the time until there is one.
func (l *rateLimiter) take(client clientKey, now time.Duration) (wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.now = max(l.now, now)
	fullAt, known := l.fullAt[client]
	fullAt = max(fullAt, l.now) + l.interval
	if wait = fullAt - l.now - l.capacity; wait > 0 {
		return wait
	}
	if !known {
		l.evict()
	}
	l.fullAt[client] = fullAt
	return 0
}

// evict forgets the client with the most tokens in a random sample, if its bucket is full or there
// is no room. Many new clients therefore do not reset the limit of a heavy one.
func (l *rateLimiter) evict() {
	var candidate clientKey
	earliest, seen := time.Duration(math.MaxInt64), 0
	for client, fullAt := range l.fullAt {
		if fullAt < earliest {
			candidate, earliest = client, fullAt
		}
		seen++
		if seen == evictionSample {
			break
		}
	}
	if earliest <= l.now || len(l.fullAt) >= maxLimitedClients {
		delete(l.fullAt, candidate)
	}
}

func tooManyRequests(wait time.Duration) *localResponse {
	seconds := strconv.FormatInt(int64((wait+time.Second-1)/time.Second), 10)
	return &localResponse{
		status: http.StatusTooManyRequests, message: "too many requests; try again in " + seconds + " s",
		limit: limitRate, fields: "Retry-After: " + seconds + "\r\n", customPage: pageTooManyRequests,
	}
}
