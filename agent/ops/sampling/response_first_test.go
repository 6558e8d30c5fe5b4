package sampling

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/proxy"
	"orch/proxy/turns"
	"orch/scripts/testkit/memnet"
)

// defaultWait is rollout.steady and rollout.healthy_within, for which the old version stays at most.
const defaultWait = 40 * time.Second

// watchedUpdate is a proxy and its reporter during an update, in virtual time. Its service has the default timeout.
type watchedUpdate struct {
	oldRows, newRows   int
	oldTakes, newTakes time.Duration
	perSecond          float64
	patience           time.Duration // after which clients give up
	maxInFlight        int

	turn atomic.Uint64
}

func (u *watchedUpdate) Take(_ context.Context, r turns.TakeRequest) (uint64, error) {
	return u.turn.Add(uint64(r.Count)) - uint64(r.Count), nil
}

func (*watchedUpdate) Suspect(string, int, uint64, string) {}

// serve is a container whose port is its number.
func (u *watchedUpdate) serve(ctx context.Context, conn net.Conn, addr string) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	takes := u.oldTakes
	if int(netip.MustParseAddrPort(addr).Port()) > u.oldRows {
		takes = u.newTakes
	}

	for reader := bufio.NewReader(conn); ; {
		if _, err := http.ReadRequest(reader); err != nil {
			return
		}

		select {
		case <-time.After(takes):
			io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		case <-ctx.Done():
			return
		}
	}
}

func (u *watchedUpdate) newProxy(ctx context.Context, v *fsm.State) *proxy.Proxy {
	dial := func(_ context.Context, _ net.Dialer, _, addr string) (net.Conn, error) {
		near, far := net.Pipe()
		go u.serve(ctx, far, addr)
		return near, nil
	}

	service := proxy.Service{
		Name: "web", Routes: []string{"/"}, Timeout: 30 * time.Second, MaxInFlight: u.maxInFlight,
		CountBuilds: fsm.CountsBuilds(v, v.Services[0]), WatchFirstResponse: fsm.WatchesFirstResponse(v, v.Services[0]),
	}
	for number := 1; number <= u.oldRows+u.newRows; number++ {
		row := proxy.Row{Number: number, Generation: 1, Build: 1, Node: "n1", Addr: fmt.Sprint("127.0.0.1:", number), Direct: true}
		if number > u.oldRows {
			row.Build = 3
		}
		service.Rows = append(service.Rows, row)
	}

	p := proxy.New(proxy.Config{Node: "n1", Dial: dial, Logger: slog.New(slog.DiscardHandler)}, u, u)
	p.SetTable(proxy.Table{Services: []proxy.Service{service}})
	return p
}

const proxyAddr = "127.0.0.1:80"

// serveInMemory runs p until ctx is done. Its client uses HTTP/2, so that p notices without a socket when it gives up.
func serveInMemory(t *testing.T, ctx context.Context, p *proxy.Proxy, running *sync.WaitGroup) *http.Transport {
	host := memnet.New().Host("127.0.0.1")
	listener, err := host.Listen(proxyAddr)
	if err != nil {
		t.Fatal(err)
	}
	running.Go(func() { p.Run(ctx, listener) })

	client := &http.Transport{Protocols: new(http.Protocols)}
	client.Protocols.SetUnencryptedHTTP2(true)
	client.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }
	return client
}

// run sends requests at random times, and returns the revision as it is after defaultWait.
func (u *watchedUpdate) run(t *testing.T) (revision fsm.Revision) {
	// The race detector aborts if two threads use a bubble's timers; see https://github.com/golang/go/issues/78156.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))

	synctest.Test(t, func(t *testing.T) {
		var running sync.WaitGroup
		ctx, cancel := context.WithTimeout(t.Context(), defaultWait)
		defer running.Wait()
		defer cancel()

		v := watchedState()
		p := u.newProxy(ctx, v)
		client := serveInMemory(t, ctx, p, &running)

		f := &responseFixture{changed: make(chan struct{}), proxy: p}
		f.state.Store(v)
		f.start()
		defer f.stop()

		random := rand.New(rand.NewPCG(1, 2))
		for ctx.Err() == nil {
			revision = f.View().Services[0].Newest()
			running.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, u.patience)
				defer cancel()
				request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+proxyAddr, nil)
				if response, err := client.RoundTrip(request); err == nil {
					response.Body.Close()
				}
			})
			time.Sleep(time.Duration(random.ExpFloat64() / u.perSecond * float64(time.Second)))
		}
	})
	return revision
}

func watchedState() *fsm.State {
	v := stateDuringRollout()
	v.Level = fsm.ExplicitSettingsLevel
	v.Services[0].Spec.Rollout.MaxErrors = "5%"
	return v
}

func TestRequestsThatHangAreJudgedWithinTheWait(t *testing.T) {
	const quick, never = 10 * time.Millisecond, time.Hour
	const awaited, seen = fsm.FirstResponseAwaited, fsm.FirstResponseSeen

	for name, c := range map[string]struct {
		update  *watchedUpdate
		first   fsm.FirstResponse
		exceeds bool
	}{
		"ordinary traffic": {&watchedUpdate{
			oldRows: 1, newRows: 1, oldTakes: quick, newTakes: quick, perSecond: 8, patience: never}, seen, false},
		"long polls": {&watchedUpdate{
			oldRows: 1, newRows: 1, oldTakes: 25 * time.Second, newTakes: 25 * time.Second, perSecond: 8, patience: never}, seen, false},
		"both versions hang": {&watchedUpdate{
			oldRows: 1, newRows: 1, oldTakes: never, newTakes: never, perSecond: 8, patience: 10 * time.Second}, awaited, false},

		"requests time out": {&watchedUpdate{
			oldRows: 1, newRows: 1, oldTakes: quick, newTakes: never, perSecond: 8, patience: never}, awaited, true},
		"few clients give up": {&watchedUpdate{
			oldRows: 1, newRows: 1, oldTakes: quick, newTakes: never, perSecond: 3, patience: 10 * time.Second}, awaited, true},
		"late containers are passed over": {&watchedUpdate{
			oldRows: 2, newRows: 2, oldTakes: time.Second, newTakes: never, perSecond: 8, patience: 10 * time.Second}, awaited, true},
	} {
		r := c.update.run(t)
		if r.FirstResponse != c.first || r.Responses.Exceeds("5%") != c.exceeds {
			t.Errorf("%s: first response %q and %s, want %q and a rollback: %t",
				name, r.FirstResponse, r.Responses.Summary(), c.first, c.exceeds)
		}
	}
}

func TestFirstResponseIsWatchedOnlyIfItCanHoldUpAnUpdate(t *testing.T) {
	for name, change := range map[string]func(*fsm.State){
		"a lower level": func(v *fsm.State) { v.Level-- },
		"no limit":      func(v *fsm.State) { v.Services[0].Spec.Rollout.MaxErrors = "" },
		"a rollback":    func(v *fsm.State) { v.Services[0].Revisions[2].From = 2 },
		"it was seen":   func(v *fsm.State) { v.Services[0].Revisions[2].FirstResponse = fsm.FirstResponseSeen },
	} {
		v := watchedState()
		change(v)
		if fsm.WatchesFirstResponse(v, v.Services[0]) {
			t.Errorf("%s: the first response is watched for", name)
		}
	}
}
