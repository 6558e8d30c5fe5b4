package firewall

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// Run maintains the rules until ctx is done. It leaves them in place, because the containers keep
// running. It checks the rules at startup, at every interval, and when peersChanged signals that
// the peers may have changed. A loopback address needs no rules.
func (f *Firewall) Run(ctx context.Context, peers func() []netip.Addr, peersChanged <-chan struct{}) error {
	if f.cfg.Address.IsLoopback() {
		f.markChecked()
		<-ctx.Done()
		return nil
	}

	tick := time.NewTicker(f.cfg.Interval)
	defer tick.Stop()

	last := f.desired(peers)
	f.reconcile(ctx, last)
	f.markChecked()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			last = f.desired(peers)
		case <-peersChanged: // fires far more often than the rules change
			current := f.desired(peers)
			if slices.Equal(current.rules, last.rules) {
				continue
			}
			last = current
		}

		f.reconcile(ctx, last)
	}
}

// desiredRules holds the rules that should be in effect.
type desiredRules struct {
	peers   []netip.Addr
	foreign []uint16
	rules   []string
}

func (f *Firewall) desired(peers func() []netip.Addr) desiredRules {
	allowed := sameFamily(peers(), f.cfg.Address)
	containers := sameFamily(f.cfg.Containers(), f.cfg.Address)
	foreign := f.reserveForeignPorts()
	return desiredRules{peers: allowed, foreign: foreign, rules: f.rules(allowed, containers, foreign)}
}

// reconcile checks and repairs the rules once, and logs what changed.
func (f *Firewall) reconcile(ctx context.Context, desired desiredRules) {
	alreadyApplied := f.applied.rules != nil && slices.Equal(f.applied.rules, desired.rules)
	changed, err := f.ensureRules(ctx, desired.rules)
	switch {
	case ctx.Err() != nil: // an interrupted check has no result
		return
	case err != nil:
		f.recordFailure(err)
		return
	case changed && alreadyApplied:
		f.log.Warn("restored the firewall rules of the container ports after an external change", "chain", f.chain)
	case !slices.Equal(f.loggedPeers, desired.peers):
		f.log.Info("container ports restricted to peers", "ports", f.cfg.Ports, "addr", f.cfg.Address, "peers", desired.peers,
			"chain", f.chain)
		f.loggedPeers = desired.peers
	}
	f.releaseForeignPorts(desired.foreign)
	f.clearFailure()
}

// ensureRules applies the rules if necessary, and reports whether it had to.
func (f *Firewall) ensureRules(ctx context.Context, rules []string) (changed bool, err error) {
	unchanged, generation := f.lastListing.unchanged()
	if unchanged && slices.Equal(f.applied.rules, rules) {
		return false, nil
	}

	t, err := f.readTable(ctx, f.family())
	if err != nil {
		return false, err
	}

	if f.isUpToDate(t, rules) {
		if err := f.ensureEarlyChain(ctx, t, rules); err != nil {
			return false, err
		}
		f.lastListing.generation = generation
		return false, nil
	}

	if err := f.restore(ctx, f.family(), f.applyScript(t, rules)); err != nil {
		return false, err
	}

	for _, parent := range parentChains(t) {
		f.warnOfPassedExceptions(t, parent, f.chain)
	}

	// Versions of iptables list the same rule differently, so the next check compares against this
	// listing.
	if t, err = f.readTable(ctx, f.family()); err != nil {
		return false, err
	}

	f.applied = appliedChain{rules: rules, listed: t[f.chain]}
	if !f.isUpToDate(t, rules) || len(t[f.chain]) != len(rules) {
		f.applied = appliedChain{}
		return false, errors.New("another process is changing the rules concurrently")
	}

	return true, f.ensureEarlyChain(ctx, t, rules)
}

// recordFailure records why the ports may be unprotected, and logs the reason when it changes.
func (f *Firewall) recordFailure(err error) {
	verb := "are"
	if f.applied.rules != nil {
		verb = "may be" // the rules were in place when they could last be listed
	}
	reason := fmt.Sprintf("container ports %s %s open to anyone who can reach %s: %v", f.cfg.Ports, verb, f.cfg.Address, err)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state.Reason == reason {
		return
	}
	if f.state.Reason == "" {
		f.state.Since = time.Now()
	}
	f.state.Reason = reason
	f.log.Warn("container ports are not protected", "reason", reason)
}

func (f *Firewall) clearFailure() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state.Reason != "" {
		f.log.Info("container ports are protected again", "chain", f.chain)
	}
	f.state = State{}
}

// Remove deletes our chain and its jumps when the node leaves the cluster. It covers both address
// families, because an earlier run may have used a different address. It succeeds if there is
// nothing to delete.
func (f *Firewall) Remove(ctx context.Context) error {
	f.applied = appliedChain{}
	var errs []error
	for _, family := range families {
		if err := f.removeFrom(ctx, family); err != nil {
			errs = append(errs, fmt.Errorf("remove the firewall rules of the container ports: %w", err))
		}
	}
	return errors.Join(errs...)
}

func (f *Firewall) removeFrom(ctx context.Context, family string) error {
	t, err := f.readTable(ctx, family)
	if err != nil {
		// If rules are not needed and cannot be listed, assume that there are none. Examples are a
		// container without the capability and a kernel without IPv6.
		if errors.Is(err, errNotInstalled) || f.cfg.Address.IsLoopback() || family != f.family() {
			return nil
		}
		return err
	}

	if err := f.newEarlyChain(family).remove(ctx); err != nil {
		return err
	}

	script := f.removeScript(t)
	if script == "" {
		return nil
	}
	if err := f.restore(ctx, family, script); err != nil {
		return err
	}

	f.log.Info("removed the firewall rules of the container ports", "chain", f.chain)
	return nil
}
