package proxy

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"

	"orch/scripts/testkit/testutil"
)

// fakeLeader changes rows as the leader would. It stops a row only after the proxy has a table in
// which the row drains, and has no requests in flight on it.
type fakeLeader struct {
	t     *testing.T
	pair  protocolPair
	p     *testProxy
	index uint64
	rows  []Row
	stops map[string]func() // by address
	sent  *atomic.Int64
	next  int // number of the most recently added row

	completed chan struct{} // signalled after sent has grown
}

func (f *fakeLeader) launch(number int, generation uint64) Row {
	f.t.Helper()
	row, stop := f.pair.startStoppableRow(f.t, number, nil)
	row.Generation = generation
	f.stops[row.Addr] = stop
	return row
}

// publish sets the current rows as the proxy's table, and waits for a request to complete.
func (f *fakeLeader) publish() {
	f.t.Helper()
	f.index++
	f.p.SetTable(actsTable(f.index, slices.Clone(f.rows)...)) // the proxy's table must not be modified later
	if f.p.TableIndex() != f.index {
		f.t.Fatalf("TableIndex = %d, want the latest table", f.p.TableIndex())
	}
	deadline := time.After(testTimeout)
	for before := f.sent.Load(); f.sent.Load() == before; {
		select {
		case <-f.completed:
		case <-deadline:
			f.t.Fatalf("requests stopped completing after %d", before)
		}
	}
}

func (f *fakeLeader) scaleUp() {
	f.next++
	f.rows = append(f.rows, f.launch(f.next, 1))
	f.publish()
}

// drain waits for row i to become idle and stops it. It stays in the list as draining.
func (f *fakeLeader) drain(i int) Row {
	f.t.Helper()
	row := f.rows[i]
	f.rows[i].Draining = true
	f.publish()
	deadline := time.After(testTimeout)
	busy := func(l RowLoad) bool { return l.Number == row.Number && l.Generation == row.Generation }
	for slices.ContainsFunc(f.p.InFlight(), busy) {
		select {
		case <-f.completed:
		case <-deadline:
			f.t.Fatalf("row %d does not drain: %+v", row.Number, f.p.InFlight())
		}
	}
	f.stops[row.Addr]()
	delete(f.stops, row.Addr)
	return row
}

func (f *fakeLeader) scaleDown(i int) {
	f.drain(i)
	f.rows = slices.Delete(f.rows, i, i+1)
	f.publish()
}

// replace restarts a row with the same number and the next generation.
func (f *fakeLeader) replace(i int) {
	old := f.drain(i)
	f.rows[i] = f.launch(old.Number, old.Generation+1)
	f.publish()
}

// TestDrainUnderLoad adds, removes, drains and replaces rows under load, and no request may fail.
func TestDrainUnderLoad(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) { testDrainUnderLoad(t, pp, 250) })
}

func TestDrainUnderLongLoad(t *testing.T) {
	testutil.SlowTier(t)
	testutil.WithoutRace(t)
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) { testDrainUnderLoad(t, pp, 2500) })
}

func testDrainUnderLoad(t *testing.T, pp protocolPair, cycles int) {
	f := &fakeLeader{
		t: t, pair: pp, stops: map[string]func(){}, sent: &atomic.Int64{}, next: 2, completed: make(chan struct{}, 1),
	}
	f.rows = []Row{f.launch(1, 1), f.launch(2, 1)}
	f.p = startProxy(t, "n1", &turnCounter{}, actsTable(0, slices.Clone(f.rows)...))
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var failed atomic.Int64
	defer wg.Wait()
	defer cancel()
	for range 8 {
		wg.Go(func() {
			for ctx.Err() == nil {
				resp, err := pp.client(t).Post(f.p.url+"/api/v1/x", "text/plain", strings.NewReader("body"))
				if err != nil || resp.StatusCode != 200 {
					failed.Add(1)
				}
				if err == nil {
					io.Copy(io.Discard, resp.Body)
					resp.Body.Close()
				}
				f.sent.Add(1)
				select {
				case f.completed <- struct{}{}:
				default:
				}
			}
		})
	}
	t.Cleanup(pp.client(t).CloseIdleConnections)
	for i := range cycles {
		switch k := i % len(f.rows); i % 5 {
		case 0:
			f.scaleUp()
		case 1, 3:
			f.replace(k)
		case 2:
			f.scaleDown(k)
		case 4: // add one and remove another
			f.scaleUp()
			f.scaleDown(k)
		}
	}
	if n := failed.Load(); n > 0 || f.sent.Load() < int64(cycles) {
		t.Errorf("%d of %d requests failed", n, f.sent.Load())
	}
}

// TestWebSocketIsClosedAtDrainTimeout checks that a WebSocket that its row never closes is closed
// at the drain timeout, and not before.
func TestWebSocketIsClosedAtDrainTimeout(t *testing.T) {
	closed := make(chan error, 1)
	p := startWithConfig(t, Config{DrainTimeout: time.Second}, untimedTable(webSocketEchoRow(t, closed)))
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c, _, err := websocket.Dial(ctx, strings.Replace(p.url, "http", "ws", 1)+"/ws", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.CloseNow()
	start := time.Now()
	stopped := make(chan struct{})
	go func() { p.stop(); close(stopped) }()
	echoed := 0
	for {
		if err = c.Write(ctx, websocket.MessageText, []byte("x")); err == nil {
			_, _, err = c.Read(ctx)
		}
		if err != nil {
			break
		}
		echoed++
	}
	took := time.Since(start)
	<-stopped
	if took < time.Second || ctx.Err() != nil || echoed == 0 || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("closed after %s and %d echoes with %v, want it to work until the drain timeout", took, echoed, err)
	}
}
