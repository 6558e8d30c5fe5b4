package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// blockedUDPRounds is for how many probe intervals a node must be suspect, without being
	// declared dead, before a blocked UDP port is reported as the likely cause.
	blockedUDPRounds = 10
	// claimPings is how many times an address that claims this node's ID is pinged to verify the
	// claim. A node that has just moved is still gossiped about under its old address.
	claimPings = 3
)

// Run listens for gossip and joins the addresses that seeds returns. It keeps retrying the
// unreachable ones, because memberlist forgets dead nodes. The seeds may change and may include
// this node.
//
// Run returns nil when ctx is done, without announcing a leave unless Leave was called. It returns
// an error if it cannot listen, and ErrDuplicate if another live node has this node's ID.
func (l *List) Run(ctx context.Context, seeds func() []string) (err error) {
	g, err := l.startMemberlist()
	if err != nil {
		return err
	}

	l.mu.Lock()
	l.gossip, l.addr = g, g.LocalNode().Address()
	l.mu.Unlock()

	close(l.ready)
	defer l.registerMetrics()()
	defer func() {
		l.mu.Lock()
		l.gossip = nil
		l.mu.Unlock()
		err = errors.Join(err, g.Shutdown())
	}()

	started, established := time.Now(), false
	rejoin := time.NewTimer(0)
	defer rejoin.Stop()

	suspectCheck := time.NewTicker(l.cfg.Timings.ProbeInterval)
	defer suspectCheck.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-rejoin.C:
			alone := l.joinSeeds(ctx, g, seeds())
			if err := l.checkDuplicateID(ctx, g, established); err != nil {
				return err
			}
			// A node that has joined, or has no other node to join, owns its ID. It and the other
			// nodes reject any later claimant.
			established = established || !alone || time.Since(started) > reclaimTime
			l.table.prune(l.isAllowed, time.Now())
			rejoin.Reset(l.cfg.Timings.Rejoin)
		case <-l.metaChanged:
			l.broadcastMeta(g)
		case <-suspectCheck.C:
			l.table.markSuspects(l.cfg.ID, l.suspectTimeout(), time.Now())
		}
	}
}

// suspectTimeout returns how long a node may go without responding before it is suspect, which is
// the longest possible time between two probes of it. memberlist probes all nodes in turn and
// shuffles them each round, so a node can be first in one round and last in the next.
func (l *List) suspectTimeout() time.Duration {
	_, n := l.table.liveAddrs()
	gap := max(2*(n-1)-1, 1)
	return time.Duration(gap)*l.cfg.Timings.ProbeInterval + l.cfg.Timings.ProbeTimeout
}

func (l *List) broadcastMeta(g *memberlist.Memberlist) {
	l.broadcastMu.Lock()
	defer l.broadcastMu.Unlock()
	if err := g.UpdateNode(l.cfg.Timings.Stream); err != nil {
		l.log.Debug("failed to broadcast metadata", "reason", err)
	}
}

// joinSeeds tries to join the seeds that are not live members. It returns true if there are other
// nodes to join and none has been reached.
func (l *List) joinSeeds(ctx context.Context, g *memberlist.Memberlist, seeds []string) (alone bool) {
	present, n := l.table.liveAddrs()
	var errs []error
	for _, s := range seeds {
		if s == l.Addr() || present[s] || ctx.Err() != nil {
			continue
		}

		alone = true

		// memberlist would block on a DNS lookup for anything but IP:PORT.
		if _, err := netip.ParseAddrPort(s); err != nil {
			errs = append(errs, fmt.Errorf("invalid gossip address %q: expected IP:PORT", s))
			continue
		}

		if _, err := g.Join([]string{s}); err != nil {
			if one := errors.Unwrap(err); one != nil {
				err = one // memberlist wraps the error in a multi-line list
			}
			if l.hasLeft(s) {
				continue
			}
			errs = append(errs, fmt.Errorf("cannot gossip with %s (it is down, in another cluster, or has a different key): %w", s, err))
			continue
		}

		n++
	}

	errs = append(errs, l.blockedUDPErrors()...)
	l.setImpairment(errors.Join(errs...))
	return alone && n <= 1
}

// blockedUDPErrors returns an error for each node that gossip considers alive but that never
// responds to probes. Such a node has either just died, or is reachable over TCP but not UDP and
// would otherwise appear to be flapping.
func (l *List) blockedUDPErrors() []error {
	var errs []error
	limit := blockedUDPRounds * l.cfg.Timings.ProbeInterval
	for _, m := range l.table.members() {
		if m.Status == Suspect && time.Since(m.Since) > limit && !l.hasLeft(m.Addr) {
			errs = append(errs, fmt.Errorf("node %s at %s does not respond to UDP probes; if it is running, open that port for UDP", m.ID, m.Addr))
		}
	}
	return errs
}

func (l *List) hasLeft(addr string) bool { return l.cfg.Gone != nil && l.cfg.Gone(addr) }

func (l *List) setImpairment(err error) {
	l.mu.Lock()
	previous := l.impairment
	l.impairment = err
	if previous == nil {
		l.impairedSince = time.Now()
	}
	l.mu.Unlock()
	switch {
	case err != nil && previous == nil:
		l.log.Warn("gossip cannot reach all nodes", "reason", err)
	case err == nil && previous != nil:
		l.log.Info("gossip reaches all nodes again")
	}
}

// checkDuplicateID handles another address that claims this node's ID. A joining node returns
// ErrDuplicate if the claimant responds. An established node logs the conflict and continues.
func (l *List) checkDuplicateID(ctx context.Context, g *memberlist.Memberlist, established bool) error {
	var other string
	select {
	case other = <-l.idClaims:
	default:
		return nil
	}

	if established {
		if other != l.loggedClaimant {
			l.log.Error("ignoring another node that claims this node's ID; give that node a unique ID", "addr", other)
		}
		l.loggedClaimant = other
		return nil
	}

	addr, err := net.ResolveUDPAddr("udp", other)
	if err != nil {
		return nil // the address comes from memberlist, which dials it
	}

	for range claimPings {
		if ctx.Err() != nil {
			return nil
		}
		if _, err := g.Ping(l.cfg.ID, addr); err == nil {
			return fmt.Errorf("%w: node %s is already running at %s; give this node a different --node-id", ErrDuplicate, l.cfg.ID, other)
		}
	}

	l.log.Info("this node's ID is still registered at an old address; waiting for that entry to expire", "addr", other)
	return nil
}
