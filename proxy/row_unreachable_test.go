package proxy

import (
	"context"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

const dialTimeout = 500 * time.Millisecond

// failDial waits as long as a dial whose packets are lost, and returns cause.
func (s *virtualSite) failDial(cause error) error {
	s.pass(dialTimeout)
	return &net.OpError{Op: "dial", Net: "tcp", Err: cause}
}

// cutOff lets the dials to containers time out, until the result is set to false.
func (s *virtualSite) cutOff(containers ...int) *atomic.Bool {
	isCut := &atomic.Bool{}
	isCut.Store(true)
	s.connect = func(container int) error {
		if isCut.Load() && slices.Contains(containers, container) {
			return s.failDial(os.ErrDeadlineExceeded)
		}
		return nil
	}
	return isCut
}

// delayedShare returns the share of the visits that waited for a dial.
func (v *visits) delayedShare() float64 {
	v.pending.Wait()
	delayed := 0
	for _, visit := range v.all {
		if visit.took >= dialTimeout {
			delayed++
		}
	}
	return float64(delayed) / float64(len(v.all))
}

// wantExactShares sends ten rounds of requests, one at a time.
func (s *virtualSite) wantExactShares(t *testing.T) {
	t.Helper()
	for range 10 * len(s.containers) {
		s.get(0, "/counted")
	}
	wantEqualShares(t, s.received("/counted"), 0)
}

func TestUnreachableContainersAreSkippedButNotBlamed(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		s.service.CountBuilds = true
		isCut := s.cutOff(1, 2)
		s.add(5, 4, working)

		first := s.load(10, 20*time.Second)
		early := s.received("/")
		pages := s.load(10, 3*time.Minute)

		if delayed := pages.delayedShare(); delayed > 0.01 || first.failedShare()+pages.failedShare() > 0 {
			t.Errorf("%.3f of the requests waited, want at most 0.01, and no failure", delayed)
		}
		shares := s.received("/")
		for i := range shares {
			shares[i] -= early[i]
		}
		wantEqualShares(t, shares[2:], 0.03)
		if rows := s.failingRows(); len(rows) > 0 {
			t.Errorf("failing rows = %v, want none", rows)
		}
		for _, build := range s.nodes[0].BuildResponses() {
			if build.Failures > 0 {
				t.Errorf("responses of the build = %+v, want no failure", build)
			}
		}

		isCut.Store(false)
		s.load(10, maxDialTrialInterval+5*time.Second).served()
		s.wantExactShares(t)
	})
}

func TestUnreachableContainerReturnsWithTheTable(t *testing.T) {
	for name, change := range map[string]func(*virtualSite){
		"restarted": func(s *virtualSite) {
			s.service.Rows = slices.Clone(s.service.Rows)
			s.service.Rows[0].Generation++
		},
		"back in rotation": func(s *virtualSite) {
			rows := s.service.Rows
			s.service.Rows = rows[1:]
			s.setTables()
			s.service.Rows = rows
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 1, func(t *testing.T, s *virtualSite) {
				isCut := s.cutOff(1)
				s.add(3, 4, working)
				s.load(10, time.Minute).served()

				isCut.Store(false)
				change(s)
				s.setTables()
				s.pass(ejectionTime)

				s.wantExactShares(t)
			})
		})
	}
}

func TestOutageOfAllContainersEndsWithTheNextRequest(t *testing.T) {
	for _, containers := range []int{1, 3} {
		withSite(t, 1, func(t *testing.T, s *virtualSite) {
			isCut := s.cutOff(1, 2, 3)
			s.add(containers, 4, working)
			s.load(10, time.Minute).served()

			isCut.Store(false)

			if got := s.get(0, "/"); got.status != http.StatusOK || got.took >= dialTimeout {
				t.Errorf("%d containers: visit = %+v, want a response without a wait", containers, got)
			}
			if containers == 1 && s.hasLogged("container skipped") {
				t.Error("the only container was skipped")
			}

			s.load(10, 3*time.Second).served()
			s.wantExactShares(t)
		})
	}
}

func TestShortOutageSkipsNothing(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		isCut := s.cutOff(1)
		s.add(3, asynchronous, working)
		s.load(200, 5*time.Second).served()

		isCut.Store(false)
		s.pass(ejectionTime)

		s.wantExactShares(t)
	})
}

func TestConnectionsSkipAnUnreachableContainer(t *testing.T) {
	rows := []Row{tcpEchoRow(t, 1), tcpEchoRow(t, 2)}
	var isCut atomic.Bool
	var lostDials atomic.Int32
	dial := func(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error) {
		if isCut.Load() && addr == rows[0].Addr {
			lostDials.Add(1)
			return nil, os.ErrDeadlineExceeded
		}
		return d.DialContext(ctx, network, addr)
	}

	p := startProxyWith(t, Config{Node: "n1", Dial: dial}, &turnCounter{}, tcpTable(1, rows...))
	addr := addServiceListener(t, p, "db")
	u := p.routing.Load().services["db"].rows[0]
	connectTenTimes := func() map[string]int {
		greetings := map[string]int{}
		for range 10 {
			u.ejectedUntil.Store(0) // as if ejectionTime had passed
			conn, _, greeting := dialTCPService(t, addr)
			conn.Close()
			greetings[greeting]++
		}
		return greetings
	}

	isCut.Store(true)
	connectTenTimes()
	u.reach.nextTrial.Store(math.MaxInt64)
	lostDials.Store(0)
	connectTenTimes()
	if lost := lostDials.Load(); lost > 0 {
		t.Errorf("%d more dials were lost, want none before a trial is due", lost)
	}

	isCut.Store(false)
	u.reach.nextTrial.Store(0)
	wantEqualShares(t, slices.Collect(maps.Values(connectTenTimes())), 0)
	if u.isUnreachable() {
		t.Error("the container is still skipped after a connection has reached it")
	}
}

// packetLoss is a site of three containers with 15% loss each way, so that 28% of the dials to some time out.
type packetLoss struct {
	lossyContainers int
	perSecond       float64
	duration        time.Duration
}

func (l packetLoss) run(t *testing.T, cause error) (failed, delayed float64) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		var mu sync.Mutex
		random := rand.New(rand.NewPCG(3, 4))
		s.connect = func(container int) error {
			mu.Lock()
			isLost := container <= l.lossyContainers && random.Float64() < 0.28
			mu.Unlock()
			if isLost {
				return s.failDial(cause)
			}
			return nil
		}
		s.add(3, 1, working)

		pages := s.load(l.perSecond, l.duration)
		failed, delayed = pages.failedShare(), pages.delayedShare()
		t.Logf("%+v, %v: %.4f failed, %.4f waited, skipped: %v",
			l, cause, failed, delayed, s.hasLogged("container skipped"))
	})
	return failed, delayed
}

// The control's dials end in a refusal, which only ejects.
func TestPacketLossIsNoWorseWithSkipping(t *testing.T) {
	for _, loss := range []packetLoss{{1, 30, time.Minute}, {3, 15, time.Minute}, {3, 1, 30 * time.Minute}} {
		failed, delayed := loss.run(t, os.ErrDeadlineExceeded)
		controlFailed, controlDelayed := loss.run(t, syscall.ECONNREFUSED)

		if failed > controlFailed+0.01 || delayed > controlDelayed+0.02 {
			t.Errorf("%+v: %.3f failed and %.3f waited, want no more than the control's %.3f and %.3f",
				loss, failed, delayed, controlFailed, controlDelayed)
		}
	}
}
