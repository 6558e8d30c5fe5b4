package auth

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
)

// Rejections counts rejected connections and logs them once a minute, so that a client cannot flood
// the log. It also rate-limits the joins from each address.
type Rejections struct {
	// OnUntrusted, if set before the API listens, is called for each certificate that the API rejects.
	OnUntrusted func(host string, reason error)

	log *slog.Logger
	now func() time.Time

	mu     sync.Mutex
	logged time.Time
	count  int
	joins  map[netip.Addr]*joinAttempts
	order  []netip.Addr // keys of joins, oldest window first
}

// joinAttempts counts the joins from one address, in a window that starts with the first.
type joinAttempts struct {
	began      time.Time
	failed     int
	inProgress int
}

const (
	// rejectionLogInterval is how often rejections are logged.
	rejectionLogInterval = time.Minute
	// maxFailedJoins is the limit for one address within joinWindow. It is more than a cluster has
	// nodes behind one address, and far too few to guess a 128-bit token.
	maxFailedJoins = 30
	joinWindow     = time.Minute
	// maxConcurrentJoins is the limit for one address. Whole racks start together, and each join
	// costs a signature and a commit.
	maxConcurrentJoins = 30
	// concurrentJoinWait is how long a client over that limit is told to wait. A join takes less.
	concurrentJoinWait = time.Second
	// maxAddresses bounds the memory. Beyond it the oldest address is forgotten, which resets its
	// limit but locks no client out.
	maxAddresses = 4096
)

// NewRejections returns an empty counter that reads the time from now.
func NewRejections(log *slog.Logger, now func() time.Time) *Rejections {
	return &Rejections{log: log, now: now, joins: map[netip.Addr]*joinAttempts{}}
}

// HandshakeReporter returns the function that a listener calls for failed handshakes.
func (r *Rejections) HandshakeReporter(port string) func(net.Addr, error) {
	return func(from net.Addr, err error) {
		if !errors.Is(err, pki.ErrNoCertificate) { // a node that is not in a cluster has nothing to protect
			r.logRejection(port, from.String(), err)
		}
		if port == "api" && errors.Is(err, pki.ErrUntrusted) && r.OnUntrusted != nil {
			host, _, _ := net.SplitHostPort(from.String())
			r.OnUntrusted(host, err)
		}
	}
}

// logRejection logs the first rejection, and then one line a minute with their count.
func (r *Rejections) logRejection(port, from string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count++
	if now := r.now(); now.Sub(r.logged) >= rejectionLogInterval {
		r.log.Warn("connections refused", "port", port, "from", from, "reason", err, "count", r.count)
		r.logged, r.count = now, 0
	}
}

// countJoin counts a join from an address. If too many have failed or are in progress, it returns
// how long to wait. Otherwise the caller passes the result to finish, which counts a failure only
// if the client caused it.
func (r *Rejections) countJoin(from string) (finish func(error), wait time.Duration, tooConcurrent bool) {
	client := clientNetwork(from)
	r.mu.Lock()
	now := r.now()
	for len(r.order) > 0 && now.Sub(r.joins[r.order[0]].began) >= joinWindow {
		r.forgetOldest()
	}

	j := r.joins[client]
	if j == nil {
		if len(r.order) >= maxAddresses {
			r.forgetOldest()
		}
		j = &joinAttempts{began: now}
		r.joins[client], r.order = j, append(r.order, client)
	}

	switch {
	case j.failed >= maxFailedJoins:
		wait = max(j.began.Add(joinWindow).Sub(now).Round(time.Second), time.Second)
	case j.inProgress >= maxConcurrentJoins:
		wait, tooConcurrent = concurrentJoinWait, true
	default:
		j.inProgress++
	}
	r.mu.Unlock()

	if wait > 0 {
		r.logRejection("api", from, api.ErrTooMany)
		return nil, wait, tooConcurrent
	}

	return func(err error) {
		callersFault := err != nil
		for _, other := range [...]error{api.ErrNoLeader, api.ErrUnknown, api.ErrNotMember, api.ErrUnreachable, context.DeadlineExceeded, context.Canceled} {
			callersFault = callersFault && !errors.Is(err, other)
		}
		if callersFault {
			r.logRejection("api", from, err)
		}

		r.mu.Lock()
		defer r.mu.Unlock()

		j.inProgress--
		if callersFault {
			j.failed++
		}
	}, 0, false
}

func (r *Rejections) forgetOldest() {
	delete(r.joins, r.order[0])
	r.order = r.order[1:]
}

// clientNetwork returns the unit of the rate limit: an IPv4 address, or an IPv6 /64 network.
func clientNetwork(from string) netip.Addr {
	a, err := netip.ParseAddrPort(from)
	if err != nil {
		return netip.Addr{}
	}
	ip := a.Addr().Unmap().WithZone("")
	if ip.Is6() {
		if p, err := ip.Prefix(64); err == nil {
			return p.Addr()
		}
	}
	return ip
}

// BeginJoin applies the per-address rate limit to a join. The caller reports the result to finish.
func (r *Rejections) BeginJoin(from string) (finish func(error), err error) {
	finish, wait, tooConcurrent := r.countJoin(from)
	switch {
	case wait == 0:
		return finish, nil
	case tooConcurrent:
		return nil, fmt.Errorf("%w: %d joins from this address are in progress: wait %s, then run the command again",
			api.ErrTooMany, maxConcurrentJoins, wait)
	}
	return nil, fmt.Errorf("%w: %d joins from this address have failed within %s: wait %s, then use the command that 'orchctl token show' prints",
		api.ErrTooMany, maxFailedJoins, joinWindow, wait)
}
