package watchdog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// tick is the time between two readings of the orders, and so the most that an action is late.
	tick = 100 * time.Millisecond
	// recheckInterval is the time between two listings for an order whose containers need nothing.
	recheckInterval = time.Second
	// linger is how long the watchdog stays when orchd and the containers are gone. The engine may
	// still be starting a container that orchd asked for.
	linger = 30 * time.Second
	// maxRequest limits the size of a request.
	maxRequest = 1 << 16
)

// request is what orchd sends to a new watchdog.
type request struct {
	Dir    string          `json:"dir"`
	Engine json.RawMessage `json:"engine"`
}

// response tells orchd that a watchdog has the lock, or why not.
type response struct {
	Error string `json:"error,omitempty"`
}

// Serve is the watchdog process. conn comes from a Client, and open gets its Config.EngineSettings.
// It returns when nothing is left to watch, or at once if another watchdog is running.
func Serve(ctx context.Context, conn io.ReadWriteCloser, open func(settings []byte) (Engine, error), log *slog.Logger) error {
	var req request
	if err := json.NewDecoder(io.LimitReader(conn, maxRequest)).Decode(&req); err != nil {
		return fmt.Errorf("read the request of orchd: %w", err)
	}

	w := &watcher{dir: req.Dir, now: Now, log: log.With("process", "watchdog")}
	err := checkPrivate(req.Dir)
	if err == nil {
		w.engine, err = open(req.Engine)
	}

	var held io.Closer
	if err == nil {
		held, err = lock(w.dir, watchdogLock, unix.F_WRLCK)
	}

	var resp response
	if err != nil && !errors.Is(err, errLocked) {
		resp.Error = err.Error()
	}

	_ = json.NewEncoder(conn).Encode(resp) // if orchd has died, the orders matter all the more
	conn.Close()

	for err == nil {
		w.run(ctx)
		held.Close()
		// orchd writes an order and then tests the lock, so look once more after releasing it.
		w.refresh()
		if ctx.Err() != nil || w.isDone() {
			return nil
		}
		held, err = lock(w.dir, watchdogLock, unix.F_WRLCK)
	}
	if errors.Is(err, errLocked) {
		return nil
	}

	return err
}

// watcher is the state of the watchdog process.
type watcher struct {
	dir    string
	engine Engine
	now    func() Instant
	log    *slog.Logger

	orders     orders
	daemonRuns bool
	// lastNeeded is the last time at which orchd ran or a container may have needed the watchdog.
	lastNeeded Instant
	// recheck holds, by order, when to list its containers again.
	recheck map[string]Instant
	failing bool
}

func (w *watcher) run(ctx context.Context) {
	w.lastNeeded = w.now()
	for {
		w.refresh()
		if w.isDone() {
			return
		}
		err := w.pass(ctx)
		if err != nil && !w.failing {
			w.log.Error("failed to enforce a deadline, retrying", "reason", err)
		}
		w.failing = err != nil
		select {
		case <-ctx.Done():
			return
		case <-time.After(tick):
		}
	}
}

// refresh reads the orders. If they are unreadable or were deleted, the last ones stay in force.
func (w *watcher) refresh() {
	if o, err := readOrders(w.dir); err == nil {
		w.orders = o
	}
	if w.daemonRuns = isLocked(w.dir, daemonLock); w.daemonRuns {
		w.lastNeeded = w.now()
	}
}

func (w *watcher) isDone() bool { return w.orders.isEmpty() || w.now() >= w.lastNeeded.Add(linger) }

// pass enforces the orders that are due. It does so concurrently, because a node's leases expire
// together, and killing a container can take a second.
func (w *watcher) pass(ctx context.Context) error {
	var (
		steps sync.WaitGroup
		mu    sync.Mutex // guards errs, recheck and w.lastNeeded
		errs  []error
	)

	recheck := map[string]Instant{}
	// enforce starts step unless it recently found nothing to do. A new stage of an order has a new name.
	enforce := func(name string, step func() (users int, err error)) {
		mu.Lock()
		defer mu.Unlock()

		if recheck[name] = w.recheck[name]; w.now() < recheck[name] {
			return
		}

		steps.Go(func() {
			users, err := step()
			mu.Lock()
			defer mu.Unlock()

			errs = append(errs, err)
			if err == nil {
				recheck[name] = w.now().Add(recheckInterval)
			}
			if users > 0 || err != nil {
				w.lastNeeded = w.now()
			}
		})
	}

	for key, l := range w.orders.Leases {
		switch now := w.now(); {
		case now >= l.Expires.Add(l.Grace):
			enforce("kill "+key, func() (int, error) { return stopUsers(ctx, w.engine, w.dir, l, Kill, w.log) })
		case now >= l.Expires:
			enforce("terminate "+key, func() (int, error) { return stopUsers(ctx, w.engine, w.dir, l, Terminate, w.log) })
		case !w.daemonRuns:
			enforce("count "+key, func() (int, error) {
				users, err := w.engine.Find(ctx, l.Users)
				return len(users), err
			})
		}
	}

	for id, f := range w.orders.Freezes {
		if w.now() >= f.Deadline || !w.daemonRuns { // the copy has ended with orchd
			enforce("thaw "+id, func() (int, error) { return 0, thaw(ctx, w.engine, f, w.log) })
		}
	}
	steps.Wait()

	w.recheck = recheck
	return errors.Join(errs...)
}
