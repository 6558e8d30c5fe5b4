package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/proxy/turns"
)

// This file simulates services and their clients in virtual time. Each request carries the seed of its random
// numbers, so it arrives at the same time and takes the same work with and without the proxy. Requests are HTTP/2
// streams, which need no socket, so a client that gives up is noticed at once.

// simBalancer is what stands between clients and containers: that many nodes, or plainRoundRobin.
type simBalancer int

// plainRoundRobin is the control. It passes each request to the next container at once, as nginx does.
const plainRoundRobin simBalancer = 0

// simClusters are the numbers of nodes on which every scenario runs.
var simClusters = []simBalancer{1, 3}

func (b simBalancer) String() string {
	if b == plainRoundRobin {
		return "round robin"
	}
	return fmt.Sprintf("%d-node cluster", int(b))
}

// simulation is one run of a scenario. Its times are counted from its start.
type simulation struct {
	ctx     context.Context
	start   time.Time
	nodes   []*Proxy   // empty under plainRoundRobin
	seeds   *rand.Rand // used only while the scenario is set up
	clients sync.WaitGroup
	servers sync.WaitGroup

	mu         sync.Mutex
	services   []Service
	containers []simHandler // by port, from 1
	turns      map[string]int
	results    map[string]simResults
}

// simulate runs a scenario until its clients have finished, and returns the results of each kind of request.
func simulate(t *testing.T, balancer simBalancer, scenario func(*simulation)) map[string]simResults {
	// The race detector aborts if two threads use the timers of a bubble at once; see
	// https://github.com/golang/go/issues/78156. One thread is also faster here.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))

	results := map[string]simResults{}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s := &simulation{
			ctx: ctx, start: time.Now(), seeds: rand.New(rand.NewPCG(1, 2)),
			turns: map[string]int{}, results: results,
		}
		defer s.servers.Wait()
		defer cancel()

		s.startNodes(int(balancer))
		scenario(s)
		s.clients.Wait()
	})

	return results
}

func (s *simulation) startNodes(count int) {
	counter := &turnCounter{}
	for i := range count {
		cfg := Config{Node: fmt.Sprint("n", i+1), Dial: s.dial}
		p := New(cfg, nodeTurns{counter, cfg.Node}, &suspectRecorder{})
		idle, _ := net.Pipe()
		p.clients.add(&clientConn{proxy: p, conn: idle}) // without a client, the sweep slows down

		s.nodes = append(s.nodes, p)
		s.servers.Go(func() { p.Run(s.ctx) })
	}
}

func (s *simulation) now() time.Duration { return time.Since(s.start) }

// sleep lets d pass, unless the simulation ends first.
func (s *simulation) sleep(d time.Duration) {
	if d <= 0 {
		return
	}

	select {
	case <-time.After(d):
	case <-s.ctx.Done():
	}
}

// at calls change at a later time.
func (s *simulation) at(when time.Duration, change func()) {
	s.clients.Go(func() {
		s.sleep(when - s.now())
		change()
	})
}

// deploy adds containers to a service. A new service has the defaults of a Compose file.
func (s *simulation) deploy(name string, containers ...simHandler) {
	s.configure(name, func(service *Service) {
		for _, handler := range containers {
			s.containers = append(s.containers, handler)
			service.Rows = append(slices.Clip(service.Rows), Row{
				Number: len(service.Rows) + 1, Generation: 1, Build: 1,
				Addr: fmt.Sprint("127.0.0.1:", len(s.containers)), Direct: true,
			})
		}
	})
}

// configure changes a service on all nodes.
func (s *simulation) configure(name string, change func(*Service)) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.findService(name) == nil {
		s.services = append(s.services, Service{
			Name: name, Routes: []string{name + "/"}, Mode: string(turns.Leased),
			Timeout: time.Hour, HealthTimeout: 750 * time.Millisecond, Buffer: true, KeepAliveIfBusy: true,
		})
	}
	change(s.findService(name))

	for _, p := range s.nodes {
		p.SetTable(Table{Services: slices.Clone(s.services)})
	}
}

// findService returns nil if there is no such service. s.mu must be held.
func (s *simulation) findService(name string) *Service {
	i := slices.IndexFunc(s.services, func(service Service) bool { return service.Name == name })
	if i < 0 {
		return nil
	}
	return &s.services[i]
}

// simCall is a request as its client sends it.
type simCall struct {
	service, path string
	patience      time.Duration // the client gives up after this time
	post          bool
	uploadTime    time.Duration // how long the body of a POST takes to arrive
}

// simClient sends requests through one node. It is not safe for concurrent use.
type simClient struct {
	sim    *simulation
	node   int
	random *rand.Rand
}

func (s *simulation) newClient(seed uint64) *simClient {
	random := rand.New(rand.NewPCG(seed, 0))
	return &simClient{sim: s, node: random.Int(), random: random}
}

// fork returns a client of the same node, for requests that run beside those of c.
func (c *simClient) fork() *simClient {
	client := c.sim.newClient(c.random.Uint64())
	client.node = c.node
	return client
}

// simSeedHeader carries the seed of a request to its container.
const simSeedHeader = "Seed"

// send returns the status of a response that was complete in time, and otherwise 504.
func (c *simClient) send(call simCall) int {
	ctx, cancel := context.WithTimeout(c.sim.ctx, call.patience)
	defer cancel()

	seed := c.random.Uint64()
	if len(c.sim.nodes) == 0 {
		return c.sim.sendByRoundRobin(ctx, call, seed)
	}

	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, call.path, http.NoBody)
	r.Host = call.service
	r.RequestURI = call.path
	r.RemoteAddr = "192.0.2.1:1234"
	r.Header.Set(simSeedHeader, strconv.FormatUint(seed, 10))
	if call.post {
		r.Method, r.ContentLength = http.MethodPost, int64(len(simBody))
		r.Body = io.NopCloser(&simUpload{c.sim, c.sim.now() + call.uploadTime, strings.NewReader(simBody)})
	}

	w := serveInMemory(c.sim.nodes[c.node%len(c.sim.nodes)], r)
	if ctx.Err() != nil || w.Body == nil || w.Body.Len() == 0 {
		return http.StatusGatewayTimeout
	}

	return w.Code
}

// simBody is the body of every POST and of every response.
const simBody = "body"

// simUpload is a request body that arrives at a given time.
type simUpload struct {
	sim     *simulation
	arrival time.Duration
	content io.Reader
}

func (u *simUpload) Read(b []byte) (int, error) {
	u.sim.sleep(u.arrival - u.sim.now())
	return u.content.Read(b)
}

func (s *simulation) sendByRoundRobin(ctx context.Context, call simCall, seed uint64) int {
	s.mu.Lock()
	rows := s.findService(call.service).Rows
	addr := rows[s.turns[call.service]%len(rows)].Addr
	s.turns[call.service]++
	s.mu.Unlock()

	status := make(chan int, 1)
	s.servers.Go(func() {
		s.sleep(call.uploadTime)
		response := s.handle(addr, call.path, seed)
		s.sleep(response.bodyTime)
		status <- response.status
	})

	select {
	case code := <-status:
		return code
	case <-ctx.Done():
		return http.StatusGatewayTimeout
	}
}

func (s *simulation) dial(_ context.Context, _ net.Dialer, _, addr string) (net.Conn, error) {
	near, far := net.Pipe()
	s.servers.Go(func() { s.serveConn(far, addr) })
	return near, nil
}

// serveConn finishes a request even if its client has left, as most application servers do.
func (s *simulation) serveConn(conn net.Conn, addr string) {
	defer conn.Close()
	defer context.AfterFunc(s.ctx, func() { conn.Close() })()

	for reader := bufio.NewReader(conn); ; {
		r, err := http.ReadRequest(reader)
		if err != nil {
			return
		}
		io.Copy(io.Discard, r.Body)

		seed, err := strconv.ParseUint(r.Header.Get(simSeedHeader), 10, 64)
		if err != nil {
			seed = uint64(s.now()) // the proxy has sent a request of its own
		}

		response := s.handle(addr, r.URL.Path, seed)
		fmt.Fprintf(conn, "HTTP/1.1 %d Status\r\nContent-Length: %d\r\n\r\n", response.status, len(simBody))
		s.sleep(response.bodyTime)
		io.WriteString(conn, simBody)
	}
}

func (s *simulation) handle(addr, path string, seed uint64) simResponse {
	s.mu.Lock()
	handler := s.containers[netip.MustParseAddrPort(addr).Port()-1]
	s.mu.Unlock()

	return handler(simRequest{s.newClient(seed), path})
}

// simPeriod is a part of a simulation.
type simPeriod struct{ from, to time.Duration }

func simSeconds(from, to int) simPeriod {
	return simPeriod{time.Duration(from) * time.Second, time.Duration(to) * time.Second}
}

func (p simPeriod) contains(t time.Duration) bool { return p.from <= t && t < p.to }

// simVisit sends one or more requests, and reports whether they were served.
type simVisit func(*simClient) bool

// visit sends the call as a visit of its own.
func (call simCall) visit(c *simClient) bool { return c.send(call) == http.StatusOK }

// arrive starts visits at random times, whether or not earlier visits have ended.
func (s *simulation) arrive(kind string, perSecond float64, period simPeriod, visit simVisit) {
	random := rand.New(rand.NewPCG(s.seeds.Uint64(), 0))
	pause := func() { s.sleep(time.Duration(random.ExpFloat64() / perSecond * float64(time.Second))) }

	s.at(period.from, func() {
		for pause(); s.now() < period.to; pause() {
			client := s.newClient(random.Uint64())
			s.clients.Go(func() { s.record(kind, client, visit) })
		}
	})
}

// repeat starts clients within a second. Each begins its next visit when its last has ended.
func (s *simulation) repeat(kind string, clients int, period simPeriod, visit simVisit) {
	const pause = 5 * time.Millisecond

	for range clients {
		client := s.newClient(s.seeds.Uint64())
		s.at(period.from+time.Duration(client.random.Int64N(int64(time.Second))), func() {
			for ; s.now() < period.to; s.sleep(pause) {
				s.record(kind, client, visit)
			}
		})
	}
}

func (s *simulation) record(kind string, client *simClient, visit simVisit) {
	began := s.now()
	served := visit(client)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.results[kind] = append(s.results[kind], simResult{began, s.now() - began, served})
}

// simResult is what the client of one visit experienced.
type simResult struct {
	began, took time.Duration
	served      bool
}

type simResults []simResult

func (results simResults) failed() (count int) {
	for _, r := range results {
		if !r.served {
			count++
		}
	}
	return count
}

func (results simResults) failedPercent() float64 {
	return 100 * float64(results.failed()) / float64(len(results))
}

func (results simResults) String() string {
	return fmt.Sprintf("%d of %d (%.1f%%)", results.failed(), len(results), results.failedPercent())
}

// Scenarios build their applications and their visitors from the following parts.

// simHandler is the application in a container. It returns when the response header is ready.
type simHandler func(simRequest) simResponse

// simRequest is a request as its container sees it. Its client can call other services.
type simRequest struct {
	*simClient
	path string
}

type simResponse struct {
	status   int
	bodyTime time.Duration // from the header to the end of the body
}

// simVary returns a log-normal time with that median. With a spread of 0.2, most times are within 40% of it.
func simVary(c *simClient, median time.Duration, spread float64) time.Duration {
	return time.Duration(float64(median) * math.Exp(spread*c.random.NormFloat64()))
}

// simTakes answers every path after about that time, and any number of requests at once.
func simTakes(median time.Duration) simHandler { return simTakesUnevenly(median, 0.2) }

func simTakesUnevenly(median time.Duration, spread float64) simHandler {
	return func(r simRequest) simResponse {
		r.sim.sleep(simVary(r.simClient, median, spread))
		return simResponse{status: http.StatusOK}
	}
}

// simFails answers with 500 at once.
func simFails(simRequest) simResponse { return simResponse{status: http.StatusInternalServerError} }

// simForwards answers with the status of a call to a service.
func simForwards(service, path string) simHandler {
	return func(r simRequest) simResponse {
		return simResponse{status: r.send(simCall{service: service, path: path, patience: time.Minute})}
	}
}

// withWorkers serves that many requests at once, and the others in order of arrival.
func (h simHandler) withWorkers(count int) simHandler {
	busy := make(chan struct{}, count)
	return func(r simRequest) simResponse {
		busy <- struct{}{}
		defer func() { <-busy }()
		return h(r)
	}
}

// withPath leaves one path to another handler.
func (h simHandler) withPath(path string, other simHandler) simHandler {
	return func(r simRequest) simResponse {
		if r.path == path {
			return other(r)
		}
		return h(r)
	}
}

// withFiles serves everything under /static/ at once.
func (h simHandler) withFiles() simHandler {
	return func(r simRequest) simResponse {
		if path.Dir(r.path) == "/static" {
			return simTakes(2 * time.Millisecond)(r)
		}
		return h(r)
	}
}

// withPolls answers /poll after 25 s.
func (h simHandler) withPolls() simHandler {
	return h.withPath("/poll", simTakesUnevenly(25*time.Second, 0))
}

// withDownloads answers /download at once, with a body that takes 20 s.
func (h simHandler) withDownloads() simHandler {
	return h.withPath("/download", func(simRequest) simResponse {
		return simResponse{status: http.StatusOK, bodyTime: 20 * time.Second}
	})
}

// during leaves the requests that begin in a period to another handler.
func (h simHandler) during(period simPeriod, other simHandler) simHandler {
	return func(r simRequest) simResponse {
		if period.contains(r.sim.now()) {
			return other(r)
		}
		return h(r)
	}
}

// stalled makes the requests that begin in a period wait for its end.
func (h simHandler) stalled(period simPeriod) simHandler {
	return h.during(period, func(r simRequest) simResponse {
		r.sim.sleep(period.to - r.sim.now())
		return h(r)
	})
}

// simFourWorkers is a server like gunicorn, with a capacity of simCapacity.
func simFourWorkers() simHandler { return simTakes(200 * time.Millisecond).withWorkers(4) }

// simCapacity is in requests a second. The mean time of a request is 2% above its median.
const simCapacity = 4 / 0.204

// simPatience is how long a person waits for a page.
const simPatience = 10 * time.Second

// simGet requests a path of the service "web".
func simGet(path string, patience time.Duration) simVisit {
	return simCall{service: "web", path: path, patience: patience}.visit
}

// The most common visits.
var (
	simPage     = simGet("/page", simPatience)
	simFile     = simGet("/static/site.css", simPatience)
	simPoll     = simGet("/poll", time.Minute)
	simDownload = simGet("/download", time.Minute)
	simJob      = simCall{service: "web", path: "/job", patience: 5 * time.Minute, post: true}.visit
)

// simWholePage loads a page and then five files at once, all within simPatience.
func simWholePage(filePath string) simVisit {
	return func(c *simClient) bool {
		deadline := c.sim.now() + simPatience
		if !simPage(c) {
			return false
		}

		var files sync.WaitGroup
		var missing atomic.Bool
		for range 5 {
			client := c.fork()
			files.Go(func() {
				if !simGet(filePath, deadline-c.sim.now())(client) {
					missing.Store(true)
				}
			})
		}
		files.Wait()

		return !missing.Load()
	}
}

// simResizer resizes five pictures a second, and leaves /page to another handler.
func simResizer(pages simHandler) simHandler {
	return simTakes(400*time.Millisecond).withWorkers(2).withPath("/corrupt.jpg", simFails).withPath("/page", pages)
}
