package wireguard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"orch/fsm"
)

const (
	// checkInterval is the pause between two rounds of repairing and testing the tunnel.
	checkInterval = time.Second
	// proposeTimeout bounds a report to the leader.
	proposeTimeout = 2 * time.Second
	// removeAfter lets requests in the tunnel finish after it is turned off.
	removeAfter = 5 * time.Minute
	// plainGrace lets requests outside the tunnel finish, and idle connections close, before they are
	// reported.
	plainGrace = 30 * time.Second
)

// Config configures one node's end of the tunnel.
type Config struct {
	Node     string
	BindAddr netip.Addr // address that this node's containers are published on
	Dir      string     // holds the private key
	View     func() *fsm.State
	Propose  func(context.Context, fsm.Command) error
	Logger   *slog.Logger
}

// Problem says why the tunnel is not working. Reason is empty if it is.
type Problem struct {
	Reason string
	Since  time.Time
}

// Tunnel maintains one node's end of the tunnel.
type Tunnel struct {
	cfg     Config
	problem atomic.Pointer[Problem]

	// Only Run uses these.
	mode        fsm.WireGuardMode
	modeSince   time.Time
	reachedAll  bool // in the last round
	plainClosed bool // no connection from before the tunnel is left
}

// New returns a Tunnel. It changes nothing on the machine.
func New(cfg Config) *Tunnel {
	t := &Tunnel{cfg: cfg}
	t.problem.Store(&Problem{})
	return t
}

// Problem returns the result of the last test. It is safe for concurrent use.
func (t *Tunnel) Problem() Problem { return *t.problem.Load() }

// Run keeps the interface in line with the state until ctx is done. changed signals a new state.
func (t *Tunnel) Run(ctx context.Context, changed <-chan struct{}) error {
	for {
		v := t.cfg.View()
		if v.WireGuard.Mode != t.mode {
			t.mode = v.WireGuard.Mode
			t.modeSince = time.Now()
			t.reachedAll = false
			t.plainClosed = false
		}

		var err error
		switch {
		case v.WireGuard.Enabled():
			err = t.check(ctx, v)
		case t.mode == fsm.WireGuardOff && time.Since(t.modeSince) > removeAfter:
			err = Remove(t.cfg.Dir, v.ClusterID, t.cfg.Node)
		}

		if ctx.Err() == nil {
			t.setProblem(err)
		}

		wake, tick := changed, (<-chan time.Time)(nil)
		if t.mode != "" {
			wake, tick = nil, time.After(checkInterval)
		}

		select {
		case <-ctx.Done():
			return nil
		case <-wake:
		case <-tick:
		}
	}
}

func (t *Tunnel) setProblem(err error) {
	old, next := t.Problem(), Problem{}
	if err != nil {
		next = Problem{Reason: strings.ReplaceAll(err.Error(), "\n", "; "), Since: old.Since}
		if old.Reason == "" {
			next.Since = time.Now()
		}
		if next.Reason != old.Reason {
			t.cfg.Logger.Warn("WireGuard is impaired", "reason", next.Reason)
		}
	}
	t.problem.Store(&next)
}

// check repairs and tests the tunnel once.
func (t *Tunnel) check(ctx context.Context, v *fsm.State) error {
	// Readiness is reported one round late, which gives the other nodes' firewalls time to admit this
	// node's address.
	ready := t.reachedAll
	t.reachedAll = false
	if bind := t.cfg.BindAddr; bind.IsLoopback() || networkFor(bind).Contains(bind) {
		return fmt.Errorf("--addr is %s, but must not be a loopback address or in %s", bind, networkFor(bind))
	}

	key, err := loadKey(t.cfg.Dir)
	if err != nil {
		return fmt.Errorf("load the private key: %w", err)
	}

	name := InterfaceName(v.ClusterID, t.cfg.Node)
	link, err := ensureLink(ctx, name)
	if err != nil {
		return err
	}

	if err := configureDevice(name, key, wantedPeers(v, t.cfg.Node)); err != nil {
		return err
	}
	if err := t.report(ctx, v, key.PublicKey().String(), ready); err != nil {
		return fmt.Errorf("publish the public key: %w", err)
	}

	self, ok := t.cfg.View().WireGuardPeer(t.cfg.Node)
	if !ok {
		return errors.New("waiting for an address in the tunnel")
	}
	if err := configureLink(link, Addr(self)); err != nil {
		return err
	}
	if err := t.probePeers(ctx, v, name); err != nil {
		return err
	}

	t.reachedAll = true
	return t.checkPlain(v)
}

// report updates this node's entry in the state if necessary.
func (t *Tunnel) report(ctx context.Context, v *fsm.State, publicKey string, ready bool) error {
	old, _ := v.WireGuardPeer(t.cfg.Node)
	c := fsm.ReportWireGuard{Node: t.cfg.Node, PublicKey: publicKey, BindAddr: t.cfg.BindAddr.String(), Ready: ready}
	samePeer := old.PublicKey == c.PublicKey && old.BindAddr == c.BindAddr
	readyIsStale := old.Ready != ready && t.mode != fsm.WireGuardOn
	if samePeer && !readyIsStale && !v.WireGuardCanTurnOn() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return t.cfg.Propose(ctx, c)
}

func (t *Tunnel) probePeers(ctx context.Context, v *fsm.State, name string) error {
	errs := make([]error, len(v.Nodes))
	var probes sync.WaitGroup
	for i, n := range v.Nodes {
		if n.ID == t.cfg.Node || n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft {
			continue
		}
		if p, ok := v.WireGuardPeer(n.ID); ok {
			probes.Go(func() { errs[i] = probe(ctx, name, p) })
		} else {
			errs[i] = fmt.Errorf("%s has not set up WireGuard", n.ID)
		}
	}
	probes.Wait()
	return errors.Join(errs...)
}

// checkPlain reports long-lived connections, such as WebSockets, from before the tunnel was on.
func (t *Tunnel) checkPlain(v *fsm.State) error {
	if t.mode != fsm.WireGuardOn || t.plainClosed || time.Since(t.modeSince) < plainGrace {
		return nil
	}
	count, err := countPlain(v, t.cfg.Node, t.cfg.BindAddr)
	if count > 0 {
		return fmt.Errorf("unencrypted connections from before WireGuard was turned on: %d ('orchctl restart SERVICE' closes them)", count)
	}
	if err != nil {
		t.cfg.Logger.Warn("failed to look for connections from before WireGuard was turned on", "reason", err)
	}
	t.plainClosed = true
	return nil
}
