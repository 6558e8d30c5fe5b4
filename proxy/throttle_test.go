package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testutil"
)

func TestCapacityFollowsProbeLatency(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		capacity, inFlight uint64
		ratio              float64
		sinceNeeded        time.Duration
		want               uint64
	}{
		"late: half of the requests in flight":    {1024, 100, 1, 0, 50},
		"late again: half of the capacity":        {50, 100, 1, 0, 25},
		"never below the minimum":                 {2, 0, 1, 0, minCapacity},
		"just in time":                            {16, 16, 0.9, 0, 12},
		"in time, and not throttled":              {1024, 1000, 0.9, 0, 1024},
		"in time":                                 {16, 16, 0.4, 0, 16},
		"well in time":                            {16, 16, 0.2, 0, 19},
		"immediate":                               {16, 16, 0.01, 0, 25},
		"never above the limit":                   {1000, 1000, 0.01, 0, 1024},
		"sustained load is added to the capacity": {2, 400, 0.1, 0, 451},
		"unused capacity is kept":                 {16, 3, 0.01, time.Second, 16},
		"unthrottled after the cooldown":          {16, 3, 0.01, throttleCooldown, 1024},
	} {
		th := throttleState{margin: 1, neededAt: now.Add(-c.sinceNeeded)}
		if got := th.nextCapacity(c.capacity, 1024, c.inFlight, c.ratio, now); got != c.want {
			t.Errorf("%s: capacity = %d, want %d", name, got, c.want)
		}
	}
}

func TestConsistentlySlowProbeDoesNotThrottle(t *testing.T) {
	th, capacity := throttleState{margin: 1}, uint64(16)
	for range 200 {
		capacity = th.nextCapacity(capacity, 1024, capacity, 0.6, time.Now())
	}
	if capacity != 1024 {
		t.Errorf("capacity = %d, want 1024", capacity)
	}
}

func TestOnlyBacklogTriggersProbe(t *testing.T) {
	var th throttleState
	if th.isBacklogged(backlogThreshold-1, 0) || th.isBacklogged(500, 10_000) {
		t.Error("few requests, or many that complete, count as a backlog")
	}
	if !th.isBacklogged(500, 10_010) {
		t.Error("500 requests with ten completions do not count as a backlog")
	}
	th.nextCapacity(1024, 1024, 500, 0.01, time.Now())
	if th.isBacklogged(505, 10_010) {
		t.Error("a load that the row sustains counts as a backlog")
	}
	if th.isBacklogged(0, 10_515) || !th.isBacklogged(100, 10_515) {
		t.Error("the sustained load was not reset after it ended")
	}
}

// overloadedProxy is a proxy in front of a row that blocks all requests, including health checks,
// until unblock is called.
type overloadedProxy struct {
	*testProxy
	table   Table
	entered atomic.Int64
	unblock func()
}

// startThrottled returns once a backlog has caused the row to be throttled.
func startThrottled(t *testing.T, via requestPath, timeout time.Duration) *overloadedProxy {
	s := startBacklogged(t, via, 50*time.Millisecond)
	testutil.WaitFor(t, "the row is throttled", func() bool { return s.service().rows[0].capacity() < backlogThreshold })
	s.change(func(sv *Service) { sv.Timeout = timeout })
	return s
}

func startBacklogged(t *testing.T, via requestPath, healthTimeout time.Duration) *overloadedProxy {
	freed := make(chan struct{})
	s := &overloadedProxy{unblock: sync.OnceFunc(func() { close(freed) })}
	s.table = untimedTable(startBackend(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" {
			s.entered.Add(1)
		}
		<-freed
	}))
	s.table.Services[0].HealthTimeout = healthTimeout
	s.testProxy = via.startWithConfig(t, Config{Hold: 10 * time.Millisecond}, s.table)
	t.Cleanup(s.unblock)
	for range backlogThreshold {
		s.send(t)
	}
	testutil.WaitFor(t, "the row is probed",
		func() bool { return s.entered.Load() == backlogThreshold && s.service().throttledRows() == 1 })
	return s
}

func (p *overloadedProxy) change(edit func(*Service)) {
	sv := p.table.Services[0]
	edit(&sv)
	p.table = Table{Services: []Service{sv}}
	p.SetTable(p.table)
}

func (p *overloadedProxy) service() *service { return p.routing.Load().services["acts"] }

func (p *overloadedProxy) send(t *testing.T) net.Conn {
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(testTimeout))
	io.WriteString(c, "GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	return c
}

func wantStatus(t *testing.T, c net.Conn, want int) {
	t.Helper()
	if resp, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || resp.StatusCode != want {
		t.Fatalf("response = %+v, %v, want %d", resp, err, want)
	}
}

func TestThrottledRowGetsNoMoreRequests(t *testing.T) {
	onBothPaths(t, func(t *testing.T, via requestPath) {
		const timeout = 200 * time.Millisecond
		s := startThrottled(t, via, timeout)
		start := time.Now()
		wantStatus(t, s.send(t), http.StatusServiceUnavailable)
		if took := time.Since(start); took < timeout || s.entered.Load() != backlogThreshold {
			t.Errorf("rejected after %v, want at least %v; the row has %d requests, want %d",
				took, timeout, s.entered.Load(), backlogThreshold)
		}
	})
}

func TestThrottleHoldsOnlyConnectedClients(t *testing.T) {
	s := startThrottled(t, requestPath{}, 0)
	stays, leaves := s.send(t), s.send(t)
	leaves.(*net.TCPConn).CloseWrite()
	wantStatus(t, leaves, http.StatusServiceUnavailable)
	s.unblock()
	wantStatus(t, stays, http.StatusOK)
}

func TestNewRowStartsSlowlyWhileThrottled(t *testing.T) {
	s := startThrottled(t, requestPath{}, 0)
	s.change(func(sv *Service) { sv.Rows = append(sv.Rows, startBackend(t, 2, nil)) })
	if capacity := s.service().rows[1].capacity(); capacity != minCapacity {
		t.Errorf("capacity = %d, want %d", capacity, minCapacity)
	}
	wantStatus(t, s.send(t), http.StatusOK)
	s.change(func(sv *Service) { sv.HealthTimeout = 0 })
	s.unblock()
	testutil.WaitFor(t, "the rows are unthrottled", func() bool { return s.service().throttledRows() == 0 })
}

func TestBacklogIsCappedDuringProbe(t *testing.T) {
	s := startBacklogged(t, requestPath{}, time.Hour)
	var more []net.Conn
	for range 2 * backlogThreshold {
		more = append(more, s.send(t))
	}
	testutil.WaitFor(t, "half of them wait", func() bool {
		return s.entered.Load() == 2*backlogThreshold && s.service().queue.waiting.Load() == backlogThreshold
	})
	s.unblock()
	for _, c := range more {
		wantStatus(t, c, http.StatusOK)
	}
	testutil.WaitFor(t, "the row is unthrottled", func() bool { return s.service().throttledRows() == 0 })
}
