package firewall

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// RedirectConfig configures the redirection of one block of service addresses.
type RedirectConfig struct {
	// Block is the IPv4 range of the service addresses.
	Block netip.Prefix
	// Listener accepts the redirected connections. Its own address is not redirected.
	Listener netip.AddrPort
	// Covered is a port that a listener on all addresses serves for the block too; 0 means none.
	Covered int
	// Prepare reports whether a connection attempt should succeed. It gets the attempts that are
	// redirected, and those to the Unready addresses. It may block for a few seconds.
	Prepare func(ctx context.Context, from, to netip.AddrPort) bool
	// Unready returns the addresses that have a listener, but perhaps no container behind it.
	Unready func() []netip.AddrPort
	// Bridge is the network interface of this host's containers. The default is docker0.
	Bridge string
	// Interval is the time between full checks of the rules. The default is 5 s.
	Interval time.Duration
	Logger   *slog.Logger
}

// Redirect sends the TCP connections of this host's containers to one listener if they are for a
// service address and port without a listener of its own. It owns a chain in the nat table, and one
// in the mangle table that holds each SYN until Prepare has returned. The chains are named after
// the block, so the next node that gets the block takes them over.
type Redirect struct {
	cfg         RedirectConfig
	nat, mangle preroutingChain

	mu    sync.Mutex
	state State
}

const (
	// redirectInterval is longer than defaultInterval, because a missing rule exposes nothing.
	redirectInterval = 5 * time.Second
	// refusedMark is the packet mark of a SYN for which Prepare returned false.
	refusedMark = 0x1d3c
	// refusedPort is unassigned, so the kernel responds to a SYN for it with a reset. The REJECT
	// target would need a third chain, in the filter table.
	refusedPort = 4
)

// NewRedirect returns a Redirect. It does not change any rules.
func NewRedirect(cfg RedirectConfig) *Redirect {
	cfg.Bridge = cmp.Or(cfg.Bridge, "docker0")
	cfg.Interval = cmp.Or(cfg.Interval, redirectInterval)
	r := &Redirect{cfg: cfg}
	r.nat, r.mangle = redirectChains(cfg.Block)
	return r
}

func redirectChains(block netip.Prefix) (nat, mangle preroutingChain) {
	name := "ORCHD-" + block.Addr().String()
	return preroutingChain{table: "nat", name: name}, preroutingChain{table: "mangle", name: name}
}

// Run maintains the rules until ctx is done, and leaves them in place for the node's next process.
// changed signals that the result of Unready may have changed.
func (r *Redirect) Run(ctx context.Context, changed <-chan struct{}) {
	tick := time.NewTicker(r.cfg.Interval)
	defer tick.Stop()
	queue := &synQueue{number: r.queueNumber(), prepare: r.cfg.Prepare}
	defer queue.close()
	warned := false
	for {
		unready := r.cfg.Unready()
		natErr := r.nat.ensure(ctx, r.natRules())
		queueErr := errors.Join(queue.open(ctx), r.mangle.ensure(ctx, r.mangleRules(unready)))
		if ctx.Err() != nil { // an interrupted check has no result
			return
		}
		r.recordResult(natErr)
		if natErr == nil && queueErr != nil && !warned {
			r.cfg.Logger.Warn("closed ports of services will accept connections and then reset them", "reason", queueErr)
		}
		warned = natErr == nil && queueErr != nil
		for due := false; !due; {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				due = true
			case <-changed: // fires far more often than the rules change
				due = natErr == nil && queueErr == nil && !slices.Equal(unready, r.cfg.Unready())
			}
		}
	}
}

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

// queueNumber returns a netfilter queue that differs for each block of a host.
func (r *Redirect) queueNumber() uint16 { return 0x7000 + uint16(r.cfg.Block.Addr().As4()[2]) }

// scopeRules let all packets return that are not from a container to a service address.
func (r *Redirect) scopeRules() []string {
	return []string{
		fmt.Sprintf("! -d %s -j RETURN", r.cfg.Block),
		fmt.Sprintf("! -i %s -j RETURN", r.cfg.Bridge),
		fmt.Sprintf("-d %s -j RETURN", r.cfg.Listener.Addr()),
	}
}

// listenerRules let the packets return that have a listener. The socket match ignores listeners on
// all addresses, such as the host's sshd.
func (r *Redirect) listenerRules() (out []string) {
	if r.cfg.Covered != 0 {
		out = append(out, fmt.Sprintf("-p tcp --dport %d -j RETURN", r.cfg.Covered))
	}
	return append(out, "-p tcp -m socket -j RETURN")
}

func (r *Redirect) natRules() []string {
	return slices.Concat(r.scopeRules(),
		[]string{fmt.Sprintf("-p tcp -m mark --mark %#x -j DNAT --to-destination %s:%d", refusedMark, r.cfg.Listener.Addr(), refusedPort)},
		r.listenerRules(),
		[]string{fmt.Sprintf("-p tcp -j DNAT --to-destination %s", r.cfg.Listener)})
}

func (r *Redirect) mangleRules(unready []netip.AddrPort) []string {
	queue := fmt.Sprintf("-j NFQUEUE --queue-num %d --queue-bypass", r.queueNumber())
	out := append(r.scopeRules(), "-p tcp ! --syn -j RETURN")
	for _, a := range unready {
		out = append(out, fmt.Sprintf("-d %s -p tcp --dport %d %s", a.Addr(), a.Port(), queue))
	}
	return append(append(out, r.listenerRules()...), "-p tcp "+queue)
}

// RemoveRedirect deletes the rules of a block. If they cannot be listed, as without iptables or
// root, it assumes that there are none.
func RemoveRedirect(ctx context.Context, block netip.Prefix) error {
	nat, mangle := redirectChains(block)
	if err := errors.Join(nat.remove(ctx), mangle.remove(ctx)); err != nil {
		return fmt.Errorf("remove the firewall rules of the service addresses: %w", err)
	}
	return nil
}

const chainPrerouting = "PREROUTING"

// preroutingChain is an IPv4 chain that the PREROUTING chain of its table jumps to.
type preroutingChain struct {
	table, name string

	applied     appliedChain
	lastListing listingCache
}

// ensure sets the chain's rules and the jump to it, unless they are in place.
func (c *preroutingChain) ensure(ctx context.Context, rules []string) error {
	unchanged, generation := c.lastListing.unchanged()
	applied := slices.Equal(c.applied.rules, rules)
	if unchanged && applied {
		return nil
	}
	t, err := c.list(ctx)
	if err != nil {
		return err
	}
	hasJump := t.reaches(chainPrerouting, c.name) && t.countJumps(chainPrerouting, c.name) == 1
	if applied && hasJump && slices.Equal(c.applied.listed, t[c.name]) {
		c.lastListing.generation = generation
		return nil
	}
	script := ":" + c.name + " - [0:0]\n"
	for _, rule := range rules {
		script += "-A " + c.name + " " + rule + "\n"
	}
	if !hasJump {
		script += c.deleteJumps(t) + "-I " + chainPrerouting + " 1 -j " + c.name + "\n"
	}
	c.applied = appliedChain{}
	if err := c.restore(ctx, script); err != nil {
		return err
	}
	if t, err = c.list(ctx); err == nil && len(t[c.name]) == len(rules) { // otherwise the next check applies them again
		c.applied = appliedChain{rules: rules, listed: t[c.name]}
	}
	return err
}

func (c *preroutingChain) remove(ctx context.Context) error {
	t, err := c.list(ctx)
	if _, exists := t[c.name]; err != nil || !exists {
		return ctx.Err()
	}
	return c.restore(ctx, c.deleteJumps(t)+"-F "+c.name+"\n-X "+c.name+"\n")
}

func (c *preroutingChain) deleteJumps(t filterTable) (script string) {
	for range t.countJumps(chainPrerouting, c.name) {
		script += "-D " + chainPrerouting + " -j " + c.name + "\n"
	}
	return script
}

func (c *preroutingChain) list(ctx context.Context) (filterTable, error) {
	out, err := runIptables(ctx, "", "iptables-save", "-t", c.table)
	c.lastListing = listingCache{nftables: usesNftables(out)}
	if err != nil {
		return nil, err
	}
	return parseTable(bytes.NewReader(out))
}

func (c *preroutingChain) restore(ctx context.Context, script string) error {
	_, err := runIptables(ctx, "*"+c.table+"\n"+script+"COMMIT\n", "iptables-restore", "-w", lockWaitSeconds, "--noflush")
	return err
}
