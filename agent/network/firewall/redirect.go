package firewall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// RedirectConfig configures the redirection of one block of service addresses.
type RedirectConfig struct {
	// ServiceRange is the IPv4 range of the service addresses.
	ServiceRange netip.Prefix
	// Listener accepts the redirected connections. Its own address is not redirected.
	Listener netip.AddrPort
	// WildcardPort is a port that a listener on all addresses serves for the block too; 0 means none.
	WildcardPort int
	// Prepare reports whether a connection attempt should succeed. It gets the attempts that are
	// redirected, and those to the Unready addresses. It may block until a container has started.
	Prepare func(ctx context.Context, from, to netip.AddrPort) bool
	// Unready returns the addresses that have a listener, but perhaps no container behind it.
	Unready func() []netip.AddrPort
	// Isolation returns the limits on calls between projects, or nil if there are none. It may be nil.
	// Prepare also gets the attempts that they may forbid.
	Isolation func() *Isolation
	// HasClosedNetwork reports whether a network with a ClosedBridge exists. It may be nil.
	HasClosedNetwork func() bool
	// Bridge is the network interface of this host's containers. The default is docker0.
	Bridge string
	// Interval is the time between full checks of the rules. The default is 5 s.
	Interval time.Duration
	Logger   *slog.Logger
}

// Redirect sends the TCP connections of this host's containers to one listener if they are for a
// service address and port without a listener of its own. It owns a chain in the nat table, and one
// in the mangle table that holds each SYN until Prepare has returned. While a project is isolated,
// three more refuse connections that bypass the listeners. The chains are named after the block, so
// the next node that gets the block takes them over.
type Redirect struct {
	cfg         RedirectConfig
	nat, mangle ownedChain
	direct      directChains
	closed      *closedChains
	isolating   atomic.Bool // the last check had an Isolation

	mu    sync.Mutex
	state State
}

const (
	// redirectInterval is longer than defaultInterval, because a missing rule exposes nothing.
	redirectInterval = 5 * time.Second
	// refusedMark is the packet mark of a SYN that Prepare or the Isolation does not allow.
	refusedMark = 0x1d3c
	// refusedPort is unassigned, so the kernel responds to a SYN for it with a reset. Unlike
	// REJECT, that does not depend on the order of the filter table, which other programs change.
	refusedPort = 4
	// queueBypass lets packets pass a queue that nothing reads.
	queueBypass = " --queue-bypass"
)

// NewRedirect returns a Redirect. It does not change any rules.
func NewRedirect(cfg RedirectConfig) *Redirect {
	cfg.Bridge = cmp.Or(cfg.Bridge, defaultBridge)
	cfg.Interval = cmp.Or(cfg.Interval, redirectInterval)
	r := &Redirect{cfg: cfg, closed: newClosedChains(cfg.ServiceRange)}
	if cfg.Isolation == nil {
		r.cfg.Isolation = func() *Isolation { return nil }
	}
	r.nat, r.mangle, r.direct = redirectChains(cfg.ServiceRange)
	return r
}

func redirectChains(block netip.Prefix) (nat, mangle ownedChain, direct directChains) {
	name := chainPrefix + block.Addr().String()
	nat = ownedChain{table: "nat", parent: chainPrerouting, name: name}
	mangle = ownedChain{table: "mangle", parent: chainPrerouting, name: name}
	return nat, mangle, directChains{
		mangle: ownedChain{table: "mangle", parent: chainPrerouting, name: name + "-ISO"},
		nat:    ownedChain{table: "nat", parent: chainPrerouting, name: name + "-ISO"},
		filter: ownedChain{table: "filter", parent: chainForward, name: name + "-ISO"},
	}
}

// Run maintains the rules until ctx is done, and leaves them in place for the node's next process.
// changed signals that the result of Unready or Isolation may have changed.
func (r *Redirect) Run(ctx context.Context, changed <-chan struct{}) {
	tick := time.NewTicker(r.cfg.Interval)
	defer tick.Stop()

	queue := &synQueue{number: r.queueNumber(), prepare: r.cfg.Prepare}
	defer queue.close()

	warned, hasDirect := false, true // an earlier process may have left those chains
	var iso *Isolation
	var natErr error
	for checkAll := true; ; {
		// Unready changes in every repair, and listing the other chains then would compete with it.
		if checkAll {
			iso = r.cfg.Isolation()
			if err := r.CloseNetworks(ctx); err != nil && ctx.Err() == nil { // not in State: other projects are unaffected
				r.cfg.Logger.Warn("failed to set the firewall rules of the closed networks", "reason", err)
			}

			natErr = r.nat.ensure(ctx, r.natRules())
			if iso != nil {
				natErr, hasDirect = errors.Join(r.ensureDirect(ctx, iso), natErr), true
			} else if hasDirect {
				hasDirect = r.direct.remove(ctx) != nil
			}
		}

		unready, queueErr := r.cfg.Unready(), queue.open(ctx)
		queueErr = errors.Join(queueErr, r.mangle.ensure(ctx, r.mangleRules(unready, iso, queueErr == nil)))
		if ctx.Err() != nil { // an interrupted check has no result
			return
		}

		r.recordResult(natErr)
		r.isolating.Store(iso != nil)
		if natErr == nil && queueErr != nil && !warned {
			r.cfg.Logger.Warn("closed ports of services will accept connections and then reset them", "reason", queueErr)
		}

		warned = natErr == nil && queueErr != nil
		for due := false; !due; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				due, checkAll = true, true
			case <-changed: // fires far more often than the rules change
				checkAll = !reflect.DeepEqual(iso, r.cfg.Isolation())
				if natErr == nil { // a failure is retried only at the next tick
					due = checkAll || (queueErr == nil && !slices.Equal(unready, r.cfg.Unready()))
				}
			}
		}
	}
}

// Isolating reports whether the rules of an Isolation have been set, or State says why not. It is safe
// for concurrent use.
func (r *Redirect) Isolating() bool { return r.isolating.Load() }

// State reports why connections are not redirected. It is safe for concurrent use.
func (r *Redirect) State() State {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state
}

func (r *Redirect) recordResult(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err == nil:
		r.state = State{}
	case r.state.Reason == "":
		r.state = State{Reason: err.Error(), Since: time.Now()}
		r.cfg.Logger.Warn("containers can reach only the declared ports of other services", "reason", err)
	default:
		r.state.Reason = err.Error()
	}
}

// blockNumber differs for each block of a host. It numbers a netfilter queue and a routing table.
func blockNumber(block netip.Prefix) uint16 { return 0x7000 + uint16(block.Addr().As4()[2]) }

func (r *Redirect) queueNumber() uint16 { return blockNumber(r.cfg.ServiceRange) }

// scopeRules let all packets return that are not from a container to a service address.
func (r *Redirect) scopeRules() []string {
	return []string{
		fmt.Sprintf("! -d %s -j RETURN", r.cfg.ServiceRange),
		fmt.Sprintf("! -i %s -j RETURN", allBridges(r.cfg.Bridge)),
		fmt.Sprintf("-d %s -j RETURN", r.cfg.Listener.Addr()),
	}
}

// listenerRules let the packets return that have a listener. The socket match ignores listeners on
// all addresses, such as the host's sshd.
func (r *Redirect) listenerRules() (out []string) {
	if r.cfg.WildcardPort != 0 {
		out = append(out, fmt.Sprintf("-p tcp --dport %d -j RETURN", r.cfg.WildcardPort))
	}
	return append(out, "-p tcp -m socket -j RETURN")
}

func (r *Redirect) natRules() []string {
	return slices.Concat(r.scopeRules(),
		[]string{fmt.Sprintf("-p tcp -m mark --mark %#x -j DNAT --to-destination %s:%d", refusedMark, r.cfg.Listener.Addr(), refusedPort)},
		r.listenerRules(),
		[]string{fmt.Sprintf("-p tcp -j DNAT --to-destination %s", r.cfg.Listener)})
}

func (r *Redirect) mangleRules(unready []netip.AddrPort, iso *Isolation, queueWorks bool) []string {
	queue := fmt.Sprintf("-j NFQUEUE --queue-num %d%s", r.queueNumber(), queueBypass)
	out := append(r.scopeRules(), "-p tcp ! --syn -j RETURN")
	out = append(out, r.serviceRules(iso, queue, queueWorks)...)
	for _, a := range unready {
		out = append(out, fmt.Sprintf("-d %s -p tcp --dport %d %s", a.Addr(), a.Port(), queue))
	}
	return append(append(out, r.listenerRules()...), "-p tcp "+queue)
}

// RemoveRedirect deletes the rules of a block. If they cannot be listed, as without iptables or
// root, it assumes that there are none.
func RemoveRedirect(ctx context.Context, block netip.Prefix) error {
	nat, mangle, direct := redirectChains(block)
	err := errors.Join(nat.remove(ctx), mangle.remove(ctx), direct.remove(ctx), newClosedChains(block).remove(ctx))
	err = errors.Join(err, newReplyRules(block).remove(ctx))
	if err != nil {
		return fmt.Errorf("remove the firewall rules of the service addresses: %w", err)
	}
	return nil
}
