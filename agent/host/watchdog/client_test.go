package watchdog

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// withSocket returns a configuration whose socket runs Serve for each connection, as systemd does,
// and a function that ends the watchdogs that are running.
func withSocket(t *testing.T, e Engine) (cfg Config, killWatchdogs func()) {
	dir := testutil.TempDir(t)
	cfg = Config{Dir: filepath.Join(dir, "watchdog"), Socket: filepath.Join(dir, "s"), Engine: e, Logger: discard}
	l, err := net.Listen("unix", cfg.Socket)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	var kills []func()
	wg.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			mu.Lock()
			kills = append(kills, func() { cancel(); <-done })
			mu.Unlock()
			wg.Go(func() {
				defer close(done)
				Serve(ctx, conn, func([]byte) (Engine, error) { return e, nil }, discard)
			})
		}
	})
	t.Cleanup(func() { l.Close(); wg.Wait() })
	return cfg, func() {
		mu.Lock()
		defer mu.Unlock()
		for _, kill := range kills {
			kill()
		}
	}
}

func open(t *testing.T, cfg Config) *Client {
	c := Open(cfg)
	t.Cleanup(c.Close)
	return c
}

func run(t *testing.T, c *Client) {
	var wg sync.WaitGroup
	wg.Go(func() { c.Run(t.Context()) })
	t.Cleanup(wg.Wait)
}

func hourLease() map[string]Lease { return map[string]Lease{"data": {Expires: Now().Add(time.Hour)}} }

func TestWatchdogRunsOnlyWhileThereAreOrders(t *testing.T) {
	cfg, killWatchdogs := withSocket(t, &fakeEngine{})
	c := open(t, cfg)
	if err := c.SetLeases(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(cfg.Dir); err == nil {
		t.Error("the directory exists without an order")
	}
	if err := c.SetLeases(t.Context(), hourLease()); err != nil || !c.Holds("data") || c.Holds("other") {
		t.Fatalf("SetLeases = %v, Holds = %t; want only that lease to be held", err, c.Holds("data"))
	}
	if killWatchdogs(); c.Holds("data") {
		t.Error("a lease is held without a watchdog")
	}
	run(t, c)
	testutil.WaitFor(t, "the watchdog is restarted", func() bool { return c.Holds("data") })
	if err := c.SetLeases(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	testutil.WaitFor(t, "the watchdog exits", func() bool { return !isLocked(cfg.Dir, watchdogLock) })
}

func TestNothingIsPromisedWithoutAWatchdog(t *testing.T) {
	c := open(t, Config{Dir: filepath.Join(t.TempDir(), "watchdog"), Command: []string{"false"}, Logger: discard})
	if err := c.SetLeases(t.Context(), hourLease()); err == nil || c.Holds("data") {
		t.Errorf("SetLeases = %v, want an error and no lease", err)
	}
	if _, err := c.WatchFreeze(t.Context(), Users{}, []string{"db"}, time.Now().Add(time.Hour)); err == nil {
		t.Error("WatchFreeze succeeded, want an error")
	}
	if o, err := readOrders(c.cfg.Dir); err != nil || !o.isEmpty() {
		t.Errorf("orders = %+v, %v; want none", o, err)
	}
}

func TestNextDaemonKeepsLeasesAndEndsFreezes(t *testing.T) {
	e := &fakeEngine{containers: []Container{{ID: "db", Paused: true}}}
	cfg, killWatchdogs := withSocket(t, e)
	first := open(t, cfg)
	if _, err := first.WatchFreeze(t.Context(), Users{}, []string{"db"}, time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	if err := first.SetLeases(t.Context(), hourLease()); err != nil {
		t.Fatal(err)
	}
	killWatchdogs()
	first.Close()
	next := open(t, cfg)
	if err := next.ThawOverdue(t.Context()); err != nil || e.containers[0].Paused || len(next.current().Freezes) > 0 {
		t.Errorf("ThawOverdue = %v with %+v and %+v, want the freeze to have ended", err, e.containers, next.current())
	}
	if got, want := next.Leases()["data"].Expires, first.Leases()["data"].Expires; got != want {
		t.Errorf("the lease expires at %d, want %d", got, want)
	}
}

func TestDaemonKillsOverdueUsersWithoutAWatchdog(t *testing.T) {
	e := &fakeEngine{containers: []Container{db}}
	c := open(t, Config{Dir: filepath.Join(t.TempDir(), "watchdog"), Engine: e, Logger: discard})
	if err := c.change(func(o *orders) { o.Leases["data"] = Lease{Expires: Now().Add(-time.Minute)} }); err != nil {
		t.Fatal(err)
	}
	run(t, c)
	testutil.WaitFor(t, "the container is killed", func() bool {
		left, _ := e.Find(t.Context(), Users{})
		return len(left) == 0
	})
}

// The file is a released format: a watchdog outlives an upgrade of orchd.
func TestOrdersCountOnlyForTheirBoot(t *testing.T) {
	const file = `{"boot":"BOOT","freezes":{"f":{"labels":{"a":"b"},"dirs":["/v"],"ids":["db"],"deadline":7}},` +
		`"leases":{"data":{"labels":{"a":"b"},"dirs":["/v"],"expires":8,"grace":9,"reason":"r"}}}`
	boot, _ := bootID()
	for _, id := range []string{"another", boot} {
		dir, content := t.TempDir(), strings.Replace(file, "BOOT", id, 1)
		if err := os.WriteFile(filepath.Join(dir, ordersFile), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		o, err := readOrders(dir)
		if err != nil || o.isEmpty() != (id != boot) || writeOrders(dir, o) != nil {
			t.Fatalf("orders of boot %q = %+v, %v", id, o, err)
		}
		if written, _ := os.ReadFile(filepath.Join(dir, ordersFile)); id == boot && string(written) != content {
			t.Errorf("written = %s, want %s", written, content)
		}
	}
}

func TestSharedDirectoryIsRejected(t *testing.T) {
	cfg, _ := withSocket(t, &fakeEngine{})
	if err := os.Mkdir(cfg.Dir, 0o700); err != nil || os.Chmod(cfg.Dir, 0o777) != nil {
		t.Fatal("cannot create the directory:", err)
	}
	if err := open(t, cfg).SetLeases(t.Context(), hourLease()); err == nil || !strings.Contains(err.Error(), "mode 0700") {
		t.Errorf("SetLeases = %v, want an error that names the mode", err)
	}
}
