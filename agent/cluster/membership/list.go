// Package membership tracks which nodes of the cluster are alive, and their metadata, by gossip
// with hashicorp/memberlist.
//
// It owns the gossip port and the member table. Members never blocks and never drops a node that
// Config.Allow still accepts, and Changed signals every change. The results are only hints: the
// package knows nothing about Raft and makes no decisions, and a node that it reports as dead may
// be alive behind a bad link.
package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"
)

var (
	// ErrDuplicate means that another live node has this node's ID.
	ErrDuplicate = errors.New("node ID is in use")
	// ErrNotRunning means that Run has not started or has returned.
	ErrNotRunning = errors.New("gossip is not running")
)

// Config configures a List.
type Config struct {
	ID        string   // ID of this node
	BindAddr  string   // a single IP address that other nodes can dial
	BindPort  int      // used for both TCP and UDP
	ClusterID string   // packets from other clusters are dropped
	Keys      [][]byte // 32 bytes each; the first one encrypts. Without keys, BindAddr must be a loopback address
	// AdvertiseAddr, if set, is the IP address that other nodes dial instead of BindAddr.
	AdvertiseAddr string
	Meta          Meta
	Timings       Timings // from Profile
	// Allow returns an error for a node that must not be a member. It is called with memberlist's
	// lock held, so it must return quickly and must not call the List. If it is nil, every node
	// with the cluster's ID and key is allowed.
	Allow func(id, addr string) error
	// Gone reports whether the node at addr has left the cluster, in which case failing to reach it
	// is not an impairment. It may be nil.
	Gone     func(addr string) bool
	Logger   *slog.Logger
	Registry prometheus.Registerer // nil disables metrics

	network network // nil means hostNetwork; tests set an in-memory network
}

// List is this node's view of the cluster.
type List struct {
	cfg            Config
	log            *slog.Logger
	table          *memberTable
	keys           *memberlist.Keyring // nil without encryption
	idClaims       chan string         // capacity 1; an address that claims this node's ID
	ready          chan struct{}
	metaChanged    chan struct{} // capacity 1
	loggedClaimant string        // the last claimant of this node's ID that Run has logged

	// broadcastMu is held while a metadata update is broadcast. A second update would replace the
	// first before any node has received it.
	broadcastMu sync.Mutex

	mu            sync.Mutex
	meta          wireMeta
	encodedMeta   []byte // meta in its wire format
	gossip        *memberlist.Memberlist
	addr          string
	impairment    error
	impairedSince time.Time
}

// New validates the configuration and returns a List. Call Run to start it.
func New(cfg Config) (*List, error) {
	ip := net.ParseIP(cfg.BindAddr)
	switch {
	case cfg.ID == "" || cfg.ClusterID == "":
		return nil, errors.New("gossip requires a node ID and a cluster ID")
	case len(cfg.ClusterID) > memberlist.LabelMaxSize:
		return nil, fmt.Errorf("cluster ID has %d bytes, the limit is %d", len(cfg.ClusterID), memberlist.LabelMaxSize)
	case ip == nil || ip.IsUnspecified():
		return nil, fmt.Errorf("invalid gossip address %q: specify one IP address of this host", cfg.BindAddr)
	case !ip.IsLoopback() && len(cfg.Keys) == 0:
		return nil, fmt.Errorf("gossip address %q requires a key, or anyone could join", cfg.BindAddr)
	case cfg.Timings.ProbeInterval <= 0 || cfg.Timings.Rejoin <= 0:
		return nil, errors.New("gossip requires Timings; get them from Profile")
	}

	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.network == nil {
		cfg.network = hostNetwork{}
	}

	l := &List{
		cfg: cfg, log: cfg.Logger.With("node", cfg.ID), table: newMemberTable(),
		idClaims: make(chan string, 1),
		ready:    make(chan struct{}), metaChanged: make(chan struct{}, 1),
	}
	if len(cfg.Keys) > 0 {
		var err error
		if l.keys, err = memberlist.NewKeyring(cfg.Keys[1:], cfg.Keys[0]); err != nil {
			return nil, fmt.Errorf("gossip key: %w", err)
		}
	}

	if err := l.SetMeta(cfg.Meta); err != nil {
		return nil, err
	}

	return l, nil
}

// Members returns all known nodes that Config.Allow accepts, including this one, sorted by ID.
func (l *List) Members() []Member {
	return slices.DeleteFunc(l.table.members(), func(m Member) bool {
		allowed, _ := l.isAllowed(m)
		return !allowed
	})
}

// isAllowed reports whether Config.Allow accepts m. known is false if there is no Allow function to
// decide.
func (l *List) isAllowed(m Member) (allowed, known bool) {
	if m.ID == l.cfg.ID || l.cfg.Allow == nil {
		return true, m.ID == l.cfg.ID
	}
	return l.cfg.Allow(m.ID, m.Addr) == nil, true
}

// Changed returns a channel that receives a value after the members change. Only one goroutine may
// read it.
func (l *List) Changed() <-chan struct{} { return l.table.changed }

// Ready returns a channel that is closed once Run is listening.
func (l *List) Ready() <-chan struct{} { return l.ready }

// Addr returns this node's gossip address as host:port. It is valid once Ready is closed.
func (l *List) Addr() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.addr
}

// Impaired returns why this node cannot reach other nodes, and since when. The reason is empty if
// there is no problem.
func (l *List) Impaired() (reason string, since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.impairment == nil {
		return "", time.Time{}
	}
	return l.impairment.Error(), l.impairedSince
}

// SetMeta changes this node's metadata. Run broadcasts it.
func (l *List) SetMeta(m Meta) error {
	l.mu.Lock()
	next := wireMeta{Meta: m, Leaving: l.meta.Leaving}
	l.mu.Unlock()
	// The metadata must still fit when the Leaving flag is set.
	if _, err := (wireMeta{Meta: m, Leaving: true}).encode(); err != nil {
		return err
	}
	if err := l.storeMeta(next); err != nil {
		return err
	}
	select {
	case l.metaChanged <- struct{}{}:
	default:
	}
	return nil
}

// storeMeta encodes and stores the metadata for the next broadcast.
func (l *List) storeMeta(m wireMeta) error {
	wire, err := m.encode()
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.meta, l.encodedMeta = m, wire
	l.mu.Unlock()
	return nil
}

// Leave announces that this node is leaving, so that the others mark it as left instead of dead.
// Run continues until its context is done. Do not call Leave for a restart.
func (l *List) Leave(ctx context.Context) error {
	l.mu.Lock()
	g, next := l.gossip, l.meta
	l.mu.Unlock()

	if g == nil {
		return fmt.Errorf("leave: %w", ErrNotRunning)
	}

	limit := l.cfg.Timings.Stream
	if d, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(d))
	}
	if limit <= 0 {
		return fmt.Errorf("leave: %w", context.Cause(ctx))
	}

	next.Leaving = true
	if err := l.storeMeta(next); err != nil {
		return fmt.Errorf("leave: %w", err)
	}

	l.broadcastMu.Lock()
	defer l.broadcastMu.Unlock()

	if err := g.UpdateNode(limit); err != nil {
		return fmt.Errorf("leave: %w", err)
	}
	if err := g.Leave(limit); err != nil {
		return fmt.Errorf("leave: %w", err)
	}

	return nil
}

// startMemberlist opens the gossip port and starts memberlist.
func (l *List) startMemberlist() (*memberlist.Memberlist, error) {
	c := l.memberlistConfig()
	t, err := listen(l.cfg.network, c)
	if err != nil {
		return nil, l.listenError(err)
	}
	c.Transport = t
	g, err := memberlist.Create(c)
	if err != nil {
		return nil, errors.Join(l.listenError(err), t.Shutdown())
	}
	return g, nil
}

func (l *List) listenError(err error) error {
	return fmt.Errorf("listen for gossip on %s: %w; stop the process that uses the address, or choose another one with --gossip-addr",
		net.JoinHostPort(l.cfg.BindAddr, strconv.Itoa(l.cfg.BindPort)), err)
}

func (l *List) memberlistConfig() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	l.cfg.Timings.apply(c)
	c.Name, c.Label = l.cfg.ID, l.cfg.ClusterID
	c.BindAddr, c.BindPort = l.cfg.BindAddr, l.cfg.BindPort
	c.AdvertiseAddr, c.AdvertisePort = cmp.Or(l.cfg.AdvertiseAddr, l.cfg.BindAddr), l.cfg.BindPort
	c.Keyring = l.keys
	c.GossipVerifyIncoming, c.GossipVerifyOutgoing = true, true
	c.EnableCompression = false // messages are small, and decompression is an attack surface
	d := delegate{l}
	c.Delegate = d
	c.Events = d
	c.Alive = d
	c.Conflict = d
	c.Ping = d
	c.Logger = log.New(newLogWriter(l.log), "", 0)
	return c
}
