package proxy

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/proxy/turns"
)

// virtualSite is one service behind several proxies, in virtual time and on in-memory connections.
type virtualSite struct {
	ctx     context.Context
	nodes   []*Proxy
	service Service
	running sync.WaitGroup
	random  *rand.Rand
	// patience is the time after which visitors give up.
	patience time.Duration
	// contentType, if set, returns the type of a container's response.
	contentType func(container int, path string) string
	// connect, if set, decides whether a dial succeeds. Connections are then not reused.
	connect func(container int) error

	mu         sync.Mutex
	containers []*virtualContainer
	log        strings.Builder
}

// application returns how long a request occupies a worker of a container, and its status.
type application func(container int, path string) (time.Duration, int)

// everyPageTakes has an immediate health check, and takes d for all other paths.
func everyPageTakes(d time.Duration) application {
	return func(_ int, path string) (time.Duration, int) {
		if path == "/health" {
			return 0, http.StatusOK
		}
		return d, http.StatusOK
	}
}

// asynchronous is a number of workers that is never reached.
const asynchronous = 100_000

// virtualContainer serves requests in order of arrival, even if their clients have left, as gunicorn does.
type virtualContainer struct {
	app     application
	workers chan struct{}
	paths   map[string]int
}

func withSite(t *testing.T, nodes int, test func(*testing.T, *virtualSite)) {
	// The timers of a bubble share one context of the race detector, which aborts if two threads
	// use it at once; see https://github.com/golang/go/issues/78156.
	if raceDetector {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s := &virtualSite{ctx: ctx, random: rand.New(rand.NewPCG(1, 2)), patience: 10 * time.Second}
		s.service = Service{
			Name: "web", Routes: []string{"/"}, Mode: string(turns.Leased),
			Timeout: 30 * time.Second, HealthTimeout: 750 * time.Millisecond, Buffer: true, KeepAliveIfBusy: true,
		}
		defer s.running.Wait()
		defer cancel()

		counter := &turnCounter{}
		for i := range nodes {
			cfg := Config{Node: fmt.Sprint("n", i+1), Dial: s.dial, Logger: slog.New(slog.NewTextHandler(s, nil))}
			p := New(cfg, nodeTurns{counter, cfg.Node}, &suspectRecorder{})
			idle, _ := net.Pipe()
			p.clients.add(&clientConn{proxy: p, conn: idle}) // without a client, the sweep slows down

			s.nodes = append(s.nodes, p)
			s.running.Go(func() { p.Run(ctx) })
		}

		test(t, s)
	})
}

// Write receives the nodes' logs.
func (s *virtualSite) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(line)
}

func (s *virtualSite) hasLogged(message string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Contains(s.log.String(), message)
}

// add starts containers of build 1.
func (s *virtualSite) add(count, workers int, app application) { s.addBuild(1, count, workers, app) }

func (s *virtualSite) addBuild(build uint64, count, workers int, app application) {
	s.mu.Lock()
	for range count {
		s.containers = append(s.containers, &virtualContainer{app, make(chan struct{}, workers), map[string]int{}})
		number := len(s.containers)
		row := Row{Number: number, Generation: 1, Build: build, Addr: fmt.Sprint("127.0.0.1:", number), Direct: true}
		s.service.Rows = append(s.service.Rows, row)
	}
	s.mu.Unlock()

	s.setTables()
}

func (s *virtualSite) setTables() {
	for _, p := range s.nodes {
		p.SetTable(Table{Services: []Service{s.service}})
	}
}

func (s *virtualSite) dial(_ context.Context, _ net.Dialer, _, addr string) (net.Conn, error) {
	number := int(netip.MustParseAddrPort(addr).Port())
	if s.connect != nil {
		if err := s.connect(number); err != nil {
			return nil, err
		}
	}

	near, far := net.Pipe()
	go s.serve(far, number)
	return near, nil
}

func (s *virtualSite) serve(conn net.Conn, number int) {
	defer conn.Close()
	defer context.AfterFunc(s.ctx, func() { conn.Close() })()

	for reader := bufio.NewReader(conn); ; {
		r, err := http.ReadRequest(reader)
		if err != nil {
			return
		}
		io.Copy(io.Discard, r.Body)

		s.mu.Lock()
		c := s.containers[number-1]
		c.paths[r.URL.Path]++
		s.mu.Unlock()

		c.workers <- struct{}{}
		work, status := c.app(number, r.URL.Path)
		s.pass(work)
		<-c.workers

		header := fmt.Sprintf("HTTP/1.1 %d X\r\nContent-Length: 0\r\nContainer: %d\r\n", status, number)
		if s.contentType != nil {
			header += "Content-Type: " + s.contentType(number, r.URL.Path) + "\r\n"
		}
		if s.connect != nil { // so that every request dials
			header += "Connection: close\r\n"
		}
		io.WriteString(conn, header+"\r\n")
	}
}

// pass lets d go by, unless the test ends first.
func (s *virtualSite) pass(d time.Duration) {
	select {
	case <-time.After(d):
	case <-s.ctx.Done():
	}
}

// received returns how often each container got a request for one of paths.
func (s *virtualSite) received(paths ...string) []int {
	s.mu.Lock()
	defer s.mu.Unlock()

	counts := make([]int, len(s.containers))
	for i, c := range s.containers {
		for _, path := range paths {
			counts[i] += c.paths[path]
		}
	}
	return counts
}

func (s *virtualSite) failingRows() (rows []FailingRow) {
	for _, p := range s.nodes {
		rows = append(rows, p.FailingRows()...)
	}
	return rows
}

// visit is what one visitor experienced.
type visit struct {
	status int
	header http.Header
	took   time.Duration
}

func (s *virtualSite) send(node int, r *http.Request) visit {
	ctx, cancel := context.WithTimeout(s.ctx, s.patience)
	defer cancel()

	began := time.Now()
	w := serveInMemory(s.nodes[node%len(s.nodes)], r.WithContext(ctx))
	return visit{w.Code, w.Result().Header, time.Since(began)}
}

func (s *virtualSite) get(node int, path string) visit {
	return s.send(node, httptest.NewRequest(http.MethodGet, path, nil))
}

// visits collects requests that may still be under way. Its methods wait for them.
type visits struct {
	pending sync.WaitGroup
	all     []*visit
}

func (s *virtualSite) start(v *visits, node int, path string) {
	result := &visit{}
	v.all = append(v.all, result)
	v.pending.Add(1)
	s.running.Go(func() {
		defer v.pending.Done()
		*result = s.get(node, path)
	})
}

// burst starts count requests at once.
func (s *virtualSite) burst(count int, path string) *visits {
	v := &visits{}
	for node := range count {
		s.start(v, node, path)
	}
	synctest.Wait()
	return v
}

// load starts requests for "/" at random times for d, whether or not earlier requests have ended.
func (s *virtualSite) load(perSecond float64, d time.Duration) *visits {
	return s.mixedLoad(perSecond, d, "", 0)
}

// mixedLoad is like load, but a share of the requests is for otherPath, and left out of the result.
func (s *virtualSite) mixedLoad(perSecond float64, d time.Duration, otherPath string, share float64) *visits {
	pages := &visits{}
	for end := time.Now().Add(d); time.Now().Before(end); {
		s.pass(time.Duration(s.random.ExpFloat64() / perSecond * float64(time.Second)))

		node := s.random.IntN(len(s.nodes))
		if s.random.Float64() < share {
			s.start(&visits{}, node, otherPath)
		} else {
			s.start(pages, node, "/")
		}
	}
	return pages
}

func (v *visits) served() (n int) {
	v.pending.Wait()
	for _, visit := range v.all {
		if visit.status == http.StatusOK {
			n++
		}
	}
	return n
}

func (v *visits) failedShare() float64 { return 1 - float64(v.served())/float64(len(v.all)) }

func (v *visits) quantile(q float64) time.Duration {
	v.pending.Wait()
	sorted := slices.SortedFunc(slices.Values(v.all), func(a, b *visit) int { return cmp.Compare(a.took, b.took) })
	return sorted[int(q*float64(len(sorted)-1))].took
}
