package watchdog

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Config configures a Client.
type Config struct {
	// Dir is absolute, belongs to one node, and is created with the first order. It should be in
	// memory, so that a full or stalled disk does not prevent renewals.
	Dir string
	// Socket, if set, is where systemd starts a watchdog for each connection.
	Socket string
	// Command runs Serve on its standard input. It is used if Socket is empty or does not work.
	Command []string
	// Engine is this process's engine. EngineSettings, as JSON, lets the watchdog open the same one.
	Engine         Engine
	EngineSettings any
	Logger         *slog.Logger
}

// Client gives orders to the watchdog and keeps it running. A directory has one Client at a time.
type Client struct {
	cfg       Config
	launching sync.Mutex
	wakeup    chan struct{} // 1-buffered

	mu      sync.Mutex
	orders  orders   // as written; the maps are replaced, never changed
	present *os.File // holds daemonLock
	closed  bool
}

// Open continues with the orders of an earlier orchd. Its leases stay valid, and its freezes are due.
func Open(cfg Config) *Client {
	c := &Client{cfg: cfg, wakeup: make(chan struct{}, 1)}
	err := checkPrivate(cfg.Dir)
	if err == nil {
		c.orders, err = readOrders(cfg.Dir)
	}
	for id, f := range c.orders.Freezes {
		f.Deadline = 0
		c.orders.Freezes[id] = f
	}
	if !c.orders.isEmpty() {
		err = c.change(func(*orders) {})
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Logger.Warn("failed to take over the watchdog's orders", "reason", err)
	}
	return c
}

// Close leaves the orders to the watchdog and to the next orchd.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.present != nil {
		c.present.Close()
	}
	c.present, c.closed = nil, true
}

func (c *Client) current() orders {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.orders
}

// change edits and writes the orders. After an error they are as before.
func (c *Client) change(edit func(*orders)) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return errors.New("orchd is stopping")
	}

	next := orders{Freezes: map[string]freeze{}, Leases: map[string]Lease{}}
	maps.Copy(next.Freezes, c.orders.Freezes)
	maps.Copy(next.Leases, c.orders.Leases)
	edit(&next)

	err := c.claimDir()
	if err == nil {
		err = writeOrders(c.cfg.Dir, next)
	}
	if err != nil {
		return fmt.Errorf("write the watchdog's orders: %w", err)
	}

	c.orders = next
	select {
	case c.wakeup <- struct{}{}:
	default:
	}

	return nil
}

// claimDir creates the directory and takes daemonLock, also after they were deleted.
func (c *Client) claimDir() error {
	if c.present != nil && isLocked(c.cfg.Dir, daemonLock) {
		return nil
	}
	if err := os.MkdirAll(filepath.Join(c.cfg.Dir, stoppedDir), 0o700); err != nil {
		return err
	}
	if err := checkPrivate(c.cfg.Dir); err != nil {
		return err
	}
	if c.present != nil {
		c.present.Close()
	}
	var err error
	c.present, err = lock(c.cfg.Dir, daemonLock, unix.F_RDLCK)
	return err
}

// WatchFreeze returns once a watchdog will resume the containers at the deadline, or when this
// process ends. Call done after trying to resume them; unless they were, it is tried again.
func (c *Client) WatchFreeze(ctx context.Context, u Users, ids []string, deadline time.Time) (done func(resumed bool), err error) {
	id, f := rand.Text(), freeze{Users: u, IDs: ids, Deadline: Now().Add(time.Until(deadline))}
	if err := c.change(func(o *orders) { o.Freezes[id] = f }); err != nil {
		return nil, err
	}

	done = func(resumed bool) {
		// If this fails, the order stays until its deadline, and Run then removes it.
		_ = c.change(func(o *orders) {
			o.Freezes[id] = freeze{Users: u, IDs: ids}
			if resumed {
				delete(o.Freezes, id)
			}
		})
	}

	if err := c.ensureRunning(ctx); err != nil {
		done(true)
		return nil, err
	}

	return done, nil
}

// ThawOverdue resumes the containers of the freezes that are due, which include those of an earlier
// orchd.
func (c *Client) ThawOverdue(ctx context.Context) error {
	for id, f := range c.current().Freezes {
		if Now() < f.Deadline {
			continue
		}
		if err := thaw(ctx, c.cfg.Engine, f, c.cfg.Logger); err != nil {
			return fmt.Errorf("resume paused containers: %w", err)
		}
		if err := c.change(func(o *orders) { delete(o.Freezes, id) }); err != nil {
			return err
		}
	}
	return nil
}

// Leases returns the leases by volume key, expired or not. The caller may change the map.
func (c *Client) Leases() map[string]Lease {
	leases := map[string]Lease{}
	maps.Copy(leases, c.current().Leases)
	return leases
}

// SetLeases replaces all leases, and returns nil once a watchdog enforces them. If none can be
// started, the earlier leases stay.
func (c *Client) SetLeases(ctx context.Context, leases map[string]Lease) error {
	earlier := c.current().Leases
	if len(earlier)+len(leases) == 0 {
		return nil
	}
	if err := c.change(func(o *orders) { o.Leases = maps.Clone(leases) }); err != nil || len(leases) == 0 {
		return err
	}
	err := c.ensureRunning(ctx)
	if err != nil && ctx.Err() == nil {
		err = errors.Join(err, c.change(func(o *orders) { o.Leases = earlier }))
	}
	c.pruneStops(earlier)
	return err
}

// stopRetention is how long StopReason remembers a stop.
const stopRetention = 24 * time.Hour

// pruneStops deletes old records of stops. It waits until the leases are renewed in time again,
// because the exits cannot have been reported before.
func (c *Client) pruneStops(earlier map[string]Lease) {
	for _, l := range earlier {
		if Now() >= l.Expires {
			return
		}
	}
	records, _ := os.ReadDir(filepath.Join(c.cfg.Dir, stoppedDir))
	for _, r := range records {
		if info, err := r.Info(); err == nil && time.Since(info.ModTime()) > stopRetention {
			os.Remove(filepath.Join(c.cfg.Dir, stoppedDir, r.Name()))
		}
	}
}

// Holds reports whether a volume has a lease that has not expired and that a watchdog enforces.
func (c *Client) Holds(key string) bool {
	return Now() < c.current().Leases[key].Expires && isLocked(c.cfg.Dir, watchdogLock)
}

// StopReason returns why a container was stopped for an expired lease, or "" if it was not.
func (c *Client) StopReason(id string) string {
	reason, _ := os.ReadFile(filepath.Join(c.cfg.Dir, stoppedDir, id))
	return string(reason)
}

// ForgetStop deletes the record of a container's stop, so that its next run gets a stop signal of its own.
func (c *Client) ForgetStop(id string) error {
	if err := os.Remove(filepath.Join(c.cfg.Dir, stoppedDir, id)); err != nil && !os.IsNotExist(err) {
		return err
	}
	return nil
}

// Run restarts the watchdog if it dies, until ctx is done. It also enforces the orders itself, in
// case the watchdog hangs or cannot be started.
func (c *Client) Run(ctx context.Context) error {
	for failing := false; ; {
		var next <-chan time.Time
		if !c.current().isEmpty() {
			err := errors.Join(c.ThawOverdue(ctx), c.killOverdue(ctx), c.supervise(ctx))
			if err != nil && !failing && ctx.Err() == nil {
				c.cfg.Logger.Error("failed to enforce the deadlines of freezes and leases, retrying", "reason", err)
			}
			failing, next = err != nil, time.After(recheckInterval)
		}

		select {
		case <-ctx.Done():
			return nil
		case <-next:
			continue
		case <-c.wakeup:
		}

		select { // a failed launch changes the orders, and must not cause the next one at once
		case <-ctx.Done():
		case <-time.After(tick):
		}
	}
}

func (c *Client) supervise(ctx context.Context) error {
	if c.current().isEmpty() || isLocked(c.cfg.Dir, watchdogLock) {
		return nil
	}
	if err := c.change(func(*orders) {}); err != nil { // the directory may have been deleted
		return err
	}
	return c.ensureRunning(ctx)
}

// killOverdue kills the users that have outlived their lease and its grace period, after leaving the
// watchdog time to do so.
func (c *Client) killOverdue(ctx context.Context) (err error) {
	for _, l := range c.current().Leases {
		if Now() >= l.Expires.Add(l.Grace+recheckInterval) {
			_, failed := stopUsers(ctx, c.cfg.Engine, c.cfg.Dir, l, Kill, c.cfg.Logger)
			err = errors.Join(err, failed)
		}
	}
	return err
}
