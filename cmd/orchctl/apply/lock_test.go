package apply

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/scripts/testkit/memnet"
)

// lockCluster is a node's API on a real state machine, in virtual time.
type lockCluster struct {
	*fsm.Store
	server.Proposer // nil, for the methods that locks do not need
	t               *testing.T
	network         *memnet.Network

	mu            sync.Mutex
	electionUntil time.Time
}

func (c *lockCluster) LeaderView(context.Context) (*fsm.State, error) { return c.View(), nil }
func (c *lockCluster) CatchUp(context.Context) error                  { return nil }

func (c *lockCluster) Propose(_ context.Context, command fsm.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.electionUntil) {
		return nil, api.ErrNoLeader
	}
	data, _ := fsm.Encode(time.Now().UnixMilli(), command)
	err, _ := c.Apply(c.View().Applied+1, 1, data).(error)
	return nil, err
}

func (c *lockCluster) loseLeader(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.electionUntil = time.Now().Add(d)
}

func withLockCluster(t *testing.T, level int, test func(*testing.T, *lockCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &lockCluster{Store: fsm.NewStore(), t: t, network: memnet.New()}
		c.Propose(t.Context(), fsm.InitCluster{ClusterID: "c1", Level: level})
		l, err := c.network.Host("10.0.0.1").Listen("10.0.0.1:7480")
		if err != nil {
			t.Fatal(err)
		}
		identify := server.WithIdentify(func(*http.Request) api.Identity { return api.Identity{Name: "ci", Role: fsm.RoleDeploy} })
		var srv sync.WaitGroup
		srv.Go(func() {
			backend := server.Backend{State: c, Proposer: c}
			server.New(backend, slog.New(slog.DiscardHandler), identify).Run(t.Context(), l)
		})
		t.Cleanup(srv.Wait)
		test(t, c)
	})
}

func (c *lockCluster) newClient() *api.Client {
	return api.NewClient("10.0.0.1:7480", &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return c.network.Host("10.0.0.2").Dial(ctx, addr)
		}})
}

// lock takes the locks of an apply with a service in each project.
func (c *lockCluster) lock(ctx context.Context, projects ...string) (*applier, func(error) error, error) {
	a := newTestApplier(c.t, nil)
	a.ctx = ctx
	a.lockTimeout = defaultLockTimeout
	a.Reconnect = func(_ context.Context, c *api.Client) *api.Client { return c }
	a.client = c.newClient()
	var specs []string
	for _, project := range projects {
		specs = append(specs, "name: web"+project+"\nimage: web:1\nproject: '"+project+"'\n")
	}
	release, err := a.lock(compose.Input{Files: []compose.File{{Name: "specs.yaml", Content: []byte(strings.Join(specs, "---\n"))}}})

	var unlocking sync.Mutex // a test may unlock in a timer, and the cleanup does it again
	unlock := func(err error) error {
		unlocking.Lock()
		defer unlocking.Unlock()
		return release(err)
	}
	c.t.Cleanup(func() { unlock(nil) })
	return a, unlock, err
}

func (c *lockCluster) mustLock(ctx context.Context, projects ...string) (*applier, func(error) error) {
	c.t.Helper()
	a, unlock, err := c.lock(ctx, projects...)
	if err != nil {
		c.t.Errorf("lock %v: %v", projects, err)
	}
	return a, unlock
}

func TestLockOutlastsElectionsAndTheWaitIsBounded(t *testing.T) {
	withLockCluster(t, fsm.NewestLevel, func(t *testing.T, c *lockCluster) {
		first, _ := c.mustLock(t.Context(), "shop")
		time.AfterFunc(time.Minute, func() { c.loseLeader(15 * time.Second) })
		start := time.Now()
		if _, _, err := c.lock(t.Context(), "shop"); !errors.Is(err, fsm.ErrLocked) || time.Since(start).Round(time.Minute) != defaultLockTimeout {
			t.Errorf("second apply: %v after %s, want it to wait for the timeout", err, time.Since(start))
		}
		if err := first.confirmLocks(); err != nil {
			t.Error(err)
		}
	})
}

func TestInterruptReleasesTheLock(t *testing.T) {
	withLockCluster(t, fsm.NewestLevel, func(t *testing.T, c *lockCluster) {
		ctx, interrupt := context.WithCancel(t.Context())
		c.mustLock(ctx, "shop")
		time.AfterFunc(time.Minute, interrupt)
		if _, _, err := c.lock(ctx, "shop"); err == nil {
			t.Error("an interrupted wait has succeeded")
		}
		time.Sleep(time.Second)
		if locks := c.View().ApplyLocks; len(locks) > 0 {
			t.Errorf("locks = %+v, want none", locks)
		}
	})
}

func TestPromptHoldsUpNobody(t *testing.T) {
	for _, another := range []bool{false, true} {
		withLockCluster(t, fsm.NewestLevel, func(t *testing.T, c *lockCluster) {
			a, _ := c.mustLock(t.Context(), "shop")
			stdin, keyboard := io.Pipe()
			cmd := &cobra.Command{}
			cmd.SetIn(stdin)
			a.prompts = promptsOf(cmd, a.Session)
			go func() {
				if time.Sleep(10 * time.Minute); another {
					_, unlock := c.mustLock(t.Context(), "shop")
					unlock(nil)
				}
				io.WriteString(keyboard, "y\n")
			}()
			if err := errors.Join(a.askToConfirm("Apply?"), a.confirmLocks()); (err != nil) != another || errors.Is(err, errLockLost) != another {
				t.Errorf("another apply has run: %t, but error = %v", another, err)
			}
		})
	}
}

func TestLostLockInterruptsAllButTheWait(t *testing.T) {
	for _, waiting := range []bool{false, true} {
		withLockCluster(t, fsm.NewestLevel, func(t *testing.T, c *lockCluster) {
			a, unlock := c.mustLock(t.Context(), "shop")
			a.locks.waiting.Store(waiting)
			c.Propose(t.Context(), fsm.UnlockProject{Project: "shop", ID: a.locks.id})
			time.Sleep(2 * lockRenewInterval)
			if err := unlock(a.ctx.Err()); (err == nil) != waiting || errors.Is(err, errLockLost) == waiting {
				t.Errorf("waiting = %t: error = %v", waiting, err)
			}
		})
	}
}

func TestAppliesOfSeveralProjectsTakeTurns(t *testing.T) {
	withLockCluster(t, fsm.NewestLevel, func(t *testing.T, c *lockCluster) {
		var running sync.WaitGroup
		var shared sync.Mutex // any two of the applies have a project in common
		for _, projects := range [][]string{{"a", "b"}, {"b", "a"}, {"c", "b"}, {"a", "c"}} {
			running.Go(func() {
				_, unlock := c.mustLock(t.Context(), projects...)
				if !shared.TryLock() {
					t.Errorf("%v runs at the same time as another", projects)
					return
				}
				time.Sleep(2 * time.Minute)
				shared.Unlock()
				unlock(nil)
			})
		}
		running.Wait()
	})
}

func TestNoLockWithoutAProjectOrBelowItsLevel(t *testing.T) {
	for project, level := range map[string]int{"": fsm.NewestLevel, "shop": fsm.ProjectLevel - 1} {
		withLockCluster(t, level, func(t *testing.T, c *lockCluster) {
			a, _ := c.mustLock(t.Context(), project)
			if err := a.confirmLocks(); err != nil || c.View().Applied != 1 {
				t.Errorf("project %q at level %d: error = %v at index %d, want no command", project, level, err, c.View().Applied)
			}
		})
	}
}

func TestLockReturnsTheClientThatTookIt(t *testing.T) {
	withLockCluster(t, fsm.NewestLevel, func(t *testing.T, c *lockCluster) {
		first, unlockFirst := c.mustLock(t.Context(), "shop")
		time.AfterFunc(10*time.Second, func() { c.loseLeader(time.Minute) })
		time.AfterFunc(80*time.Second, func() { unlockFirst(nil) })
		session, other := *first.Session, c.newClient()
		session.Reconnect = func(context.Context, *api.Client) *api.Client { return other }
		cmd := &cobra.Command{}
		cmd.SetContext(t.Context())
		lock, err := Lock(cmd, &session, c.newClient(), "shop", defaultLockTimeout)
		if err = lock.Unlock(err); err != nil || lock.Client != other {
			t.Errorf("Lock: %v with client %p, want the one after the reconnection, %p", err, lock.Client, other)
		}
	})
}
