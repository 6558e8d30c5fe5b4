package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
)

func TestProfilesAreValid(t *testing.T) {
	for _, name := range []string{"lan", "cloud", "wan"} {
		p, err := Profile(name)
		must(t, err)
		c := raft.DefaultConfig()
		c.LocalID = "x"
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout, c.CommitTimeout = p.Heartbeat, p.Election, p.LeaderLease, p.Commit
		c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = p.SnapshotInterval, p.SnapshotThreshold, p.TrailingLogs
		if err := raft.ValidateConfig(c); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if reserve := time.Duration(p.TrailingLogs) * time.Second / commandRate; reserve < time.Minute {
			t.Errorf("%s: the retained log covers only %v, want at least a minute", name, reserve)
		}
		if p.RPC <= p.Stall {
			t.Errorf("%s: RPC timeout %v does not exceed the stall limit %v", name, p.RPC, p.Stall)
		}
	}
	if lan, _ := Profile("lan"); lan.Heartbeat != 300*time.Millisecond || lan.Election != 300*time.Millisecond {
		t.Errorf("lan: timeouts are %v and %v, want 300ms", lan.Heartbeat, lan.Election)
	}
	if _, err := Profile("moon"); err == nil {
		t.Error("an unknown profile was accepted")
	}
}

func TestSlowDiskIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		s := c.leader()
		// Stop the monitor, which would also run the check.
		s.stopMonitor()
		<-s.monitorDone
		for range latencySamples {
			s.latency.observe(time.Millisecond)
		}
		s.latency.observe(time.Second)
		s.checkDiskLatency()
		if got := s.latency.p999(); got != time.Millisecond {
			t.Errorf("with one slow write in %d, p999 = %v, want 1ms", latencySamples, got)
		}
		for range 5 {
			s.latency.observe(lanTimings(t).Heartbeat)
		}
		s.checkDiskLatency()
		if i := s.Status().Impaired; len(i) != 1 || i[0].What != "slow disk" || !strings.Contains(i[0].Reason, "300ms") {
			t.Errorf("impairments = %+v, want a slow disk", i)
		}
		for range latencySamples {
			s.latency.observe(time.Millisecond)
		}
		s.checkDiskLatency()
		if i := s.Status().Impaired; len(i) != 0 {
			t.Errorf("impairments = %+v, want none", i)
		}
	})
}

// The log that is retained for followers grows with the command rate.
func TestTrailingLogsFollowTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		s := c.leader()
		s.stopMonitor()
		<-s.monitorDone
		index := s.raft.Load().LastIndex()
		now := time.Now()
		mon := &s.monitor
		mon.rateIndex, mon.rateAt = index-1, now.Add(-time.Second) // one command a second, far below the profile's rate
		s.checkTrailing(now)
		if got := s.raft.Load().ReloadableConfig().TrailingLogs; got != lanTimings(t).TrailingLogs {
			t.Errorf("TrailingLogs = %d at a low rate, want the profile's value", got)
		}
		mon.rateIndex, mon.rateAt = index-1, now.Add(-time.Millisecond) // a thousand a second
		s.checkTrailing(now)
		if got, want := s.raft.Load().ReloadableConfig().TrailingLogs, uint64(1000*trailingWindow/time.Second); got != want {
			t.Errorf("TrailingLogs = %d, want %d", got, want)
		}
		mon.rateIndex, mon.rateAt = index-1, now.Add(-time.Microsecond)
		s.checkTrailing(now)
		if got := s.raft.Load().ReloadableConfig().TrailingLogs; got != maxTrailing {
			t.Errorf("TrailingLogs = %d, want the limit %d", got, maxTrailing)
		}
		for want := uint64(maxTrailing); want > lanTimings(t).TrailingLogs; want /= 2 { // no more commands arrive
			if got := s.raft.Load().ReloadableConfig().TrailingLogs; got != want {
				t.Fatalf("TrailingLogs = %d, want %d: it halves every %s", got, want, trailingWindow)
			}
			for range trailingWindow/slowCheckInterval + 1 {
				now = now.Add(slowCheckInterval)
				s.checkTrailing(now)
			}
		}
		for range 2 * trailingWindow / slowCheckInterval {
			now = now.Add(slowCheckInterval)
			s.checkTrailing(now)
		}
		if got := s.raft.Load().ReloadableConfig().TrailingLogs; got != lanTimings(t).TrailingLogs {
			t.Errorf("TrailingLogs = %d after a long idle period, want the profile's %d", got, lanTimings(t).TrailingLogs)
		}
	})
}

// A restarted Raft replays entries that the state machine already has. They must not be applied
// again, and no snapshot may be taken during the replay.
func TestReplayedEntriesAreNotAppliedTwice(t *testing.T) {
	l := &listMachine{}
	m := &fsmAdapter{StateMachine: l}
	for i := uint64(1); i <= 3; i++ {
		m.Apply(&raft.Log{Index: i, Term: 1, Data: []byte("x")})
	}
	m.replayed.Store(0)
	m.Apply(&raft.Log{Index: 1, Term: 1, Data: []byte("x")})
	if _, err := m.Snapshot(); !errors.Is(err, errReplaying) {
		t.Errorf("Snapshot during the replay = %v, want errReplaying", err)
	}
	m.Apply(&raft.Log{Index: 2, Term: 1, Data: []byte("x")})
	m.Apply(&raft.Log{Index: 3, Term: 1, Data: []byte("x")})
	if _, err := m.Snapshot(); err != nil {
		t.Errorf("Snapshot after the replay = %v, want nil", err)
	}
	if got := m.Apply(&raft.Log{Index: 4, Term: 1, Data: []byte("x")}); got != 4 || len(l.all()) != 4 {
		t.Errorf("%v entries, want 4", got)
	}
	if err := m.Restore(io.NopCloser(strings.NewReader("garbage"))); err == nil || len(l.all()) != 4 {
		t.Errorf("Restore of garbage = %v with %d entries left, want an error and 4", err, len(l.all()))
	}
}

func TestRepeatedWarningsAreLoggedOnce(t *testing.T) {
	var out bytes.Buffer
	h := newRaftLogger(slog.New(slog.NewTextHandler(&out, nil)))
	l := h.named("raft")
	for range 50 {
		l.Error("failed to heartbeat to", "peer", "n2", "backoff time", time.Second)
		l.Error("failed to heartbeat to", "peer", "n3", "servers", hclog.Fmt("%d of %d", 1, 2))
		l.Debug("debug message")
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 2 || !strings.Contains(lines[1], "1 of 2") || !strings.Contains(lines[0], "level=WARN") {
		t.Fatalf("logged %q, want one warning for each peer", lines)
	}
	if n, ok := h.shouldLog("failed to heartbeat to n2", time.Now().Add(2*repeatInterval)); !ok || n != 49 {
		t.Errorf("shouldLog after a minute = %d, %v; want 49, true", n, ok)
	}
	for i := range 3 * maxTrackedWarnings {
		h.shouldLog(fmt.Sprint(i), time.Now())
	}
	if len(h.seen) > maxTrackedWarnings {
		t.Errorf("%d warnings are tracked, more than the limit", len(h.seen))
	}
}

// It is normal for a node to wait for its cluster.
func TestStartupWarningsAreLoggedAsInfo(t *testing.T) {
	var out bytes.Buffer
	l := newRaftLogger(slog.New(slog.NewTextHandler(&out, nil))).named("raft")
	l.Warn("no known peers, aborting election")
	l.Warn("appendEntries rejected, sending older logs", "peer", "n2", "next", 1)
	l.Warn("failed to get previous log", "previous-index", 10, "last-index", 0)
	if logged := out.String(); strings.Count(logged, "level=INFO") != 3 {
		t.Errorf("logged %s, want three lines at INFO", logged)
	}
}

// This test uses real sockets, because it covers the TCP listener.
func TestOpenRejectsInvalidConfig(t *testing.T) {
	c := &testCluster{t: t}
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer taken.Close()
	for what, edit := range map[string]func(*Config){
		"no ID":                  func(cfg *Config) { cfg.ID = "" },
		"no directory":           func(cfg *Config) { cfg.Dir = "" },
		"no timings":             func(cfg *Config) { cfg.Timings = Timings{} },
		"unspecified address":    func(cfg *Config) { cfg.Addr = "0.0.0.0:0" },
		"plain TCP off loopback": func(cfg *Config) { cfg.Addr = "192.0.2.1:7481" },
		"invalid address":        func(cfg *Config) { cfg.Addr = "nonsense" },
		"address in use":         func(cfg *Config) { cfg.Addr = taken.Addr().String() },
		"lease too long":         func(cfg *Config) { cfg.Timings.LeaderLease = time.Hour },
		"file as directory":      func(cfg *Config) { cfg.Dir = filepath.Join("/dev/null", "x") },
	} {
		cfg := c.config("n1")
		edit(&cfg)
		n, err := Open(cfg, &listMachine{})
		if err == nil {
			n.Close(t.Context())
			t.Errorf("%s: Open succeeded, want an error", what)
		}
	}
}

func TestInflightRequestsAreLimited(t *testing.T) {
	var i inflightRequests
	i.init()
	for range maxInflight {
		must(t, i.enter())
	}
	if err := i.enter(); !errors.Is(err, ErrBusy) {
		t.Fatalf("got %v, want ErrBusy", err)
	}
	i.leave()
	must(t, i.enter())
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	i.close(ctx)
	if err := i.enter(); !errors.Is(err, ErrClosed) {
		t.Fatalf("got %v, want ErrClosed", err)
	}
	for range maxInflight {
		i.leave()
	}
	<-i.idle
}

func TestInboundConnectionsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		s := c.leader()
		var all []net.Conn
		defer func() {
			for _, conn := range all {
				conn.Close()
			}
		}()
		for range maxInbound + 20 {
			all = append(all, c.dial(s))
		}
		// The node closes the connections beyond the limit and keeps the others.
		last := all[len(all)-1]
		must(t, last.SetReadDeadline(time.Now().Add(testTimeout)))
		if _, err := last.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("Read on a connection beyond the limit = %v, want EOF", err)
		}
		testutil.WaitFor(t, "the number of connections is at the limit", func() bool {
			s.gate.mu.Lock()
			defer s.gate.mu.Unlock()
			return s.gate.inbound == maxInbound
		})
		for _, conn := range all {
			conn.Close()
		}
		testutil.WaitFor(t, "closed connections are no longer tracked", func() bool {
			s.gate.mu.Lock()
			defer s.gate.mu.Unlock()
			return s.gate.inbound == 0 && len(s.gate.conns) == 0
		})
		c.propose("works")
	})
}

func TestMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := prometheus.NewRegistry()
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Registry = r })
		s := c.leader()
		c.propose("x")
		must(t, s.raft.Load().Snapshot().Error())
		all, err := r.Gather()
		must(t, err)
		got := map[string]float64{}
		for _, f := range all {
			got[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
		}
		if got["orch_raft_leader"] != 1 || got["orch_raft_fenced"] != 0 || got["orch_raft_db_bytes"] < 4096 || got["orch_raft_applied_index"] < 2 {
			t.Errorf("metrics = %v, want those of a healthy leader", got)
		}
		if got["orch_raft_snapshots"] != 1 || got["orch_raft_snapshot_bytes"] < 20 {
			t.Errorf("metrics = %v, want one snapshot", got)
		}
		s.close(t)
		if all, err := r.Gather(); err != nil || len(all) != 0 {
			t.Errorf("after Close: %d metrics, %v; want none", len(all), err)
		}
	})
}

// Concurrent proposals share messages and disk writes.
func TestConcurrentProposalsApplyInOneOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.leader()
		const writers, each = 32, 20
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() {
				for i := range each {
					if _, _, err := leader.Propose(timeoutCtx(t, testTimeout), []byte(fmt.Sprint(w, "/", i))); err != nil {
						t.Errorf("%d/%d: %v", w, i, err)
					}
				}
			})
		}
		wg.Wait()
		c.waitForAgreement()
		if got := len(c.nodes[1].state.all()); got != writers*each {
			t.Errorf("%d applied, want %d", got, writers*each)
		}
	})
}
