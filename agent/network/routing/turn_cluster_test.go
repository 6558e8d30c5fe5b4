package routing

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
	"orch/scripts/testkit/memnet"
)

// turnCluster is three proxies with their turn sources and one state machine, in virtual time.
type turnCluster struct {
	t       *testing.T
	store   *fsm.Store
	proxies []*proxy.Proxy
	client  *http.Transport // reaches them at proxyAddr
	sources []*TurnSource
	names   []string // of the services
	stop    func()   // shuts the proxies down

	mu         sync.Mutex
	random     *rand.Rand
	commitTime time.Duration
	lossRate   float64 // of commands, and again of their responses
	commands   []fsm.Command
	waited     int                       // requests that waited for their turn, or got a local one
	turns      map[string]bool           // by service and turn
	shares     map[string]map[string]int // by service and container
}

type turnClusterConfig struct {
	level, services int
	turn            string
	seed            uint64
}

// withTurnCluster runs a test on services of two to seven containers.
func withTurnCluster(t *testing.T, cfg turnClusterConfig, test func(*testing.T, *turnCluster)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // see https://github.com/golang/go/issues/78156

	synctest.Test(t, func(t *testing.T) {
		c := &turnCluster{
			t: t, store: fsm.NewStore(), random: rand.New(rand.NewPCG(cfg.seed, 1)), commitTime: 2 * time.Millisecond,
			turns: map[string]bool{}, shares: map[string]map[string]int{},
		}
		c.mustApply(fsm.SetLevel{Level: cfg.level})

		for i := range cfg.services {
			name := fmt.Sprintf("s%03d", i)
			spec := appspec.Spec{Name: name, Image: "acts", Hosts: []string{name + ".test"}, Turn: cfg.turn}
			spec.DebugHeaders = true
			c.mustApply(fsm.PutService{Spec: spec.WithDefaults()})
			c.names = append(c.names, name)
			c.shares[name] = map[string]int{}
		}

		var running sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		c.stop = func() { cancel(); running.Wait() }
		defer c.stop()

		for _, id := range []string{"n1", "n2", "n3"} {
			c.mustApply(fsm.PutNode{Node: fsm.Node{ID: id, Addr: "10.0.0." + id[1:], RaftAddr: id, APIAddr: id}})
			source := NewTurnSource(id, time.Now(), c.propose, c.store.View)
			c.sources = append(c.sources, source)
			c.proxies = append(c.proxies, proxy.New(proxy.Config{Node: id, Dial: dialQuickContainer}, source, nil))
		}

		c.setTables()
		network := memnet.New()
		network.SetLatency(0)
		host := network.Host("127.0.0.1")
		dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }
		c.client = &http.Transport{DialContext: dial, DisableKeepAlives: true}
		for node, p := range c.proxies {
			listener, err := host.Listen(proxyAddr(node))
			if err != nil {
				t.Fatal(err)
			}
			running.Go(func() { p.Run(ctx, listener) })
		}

		test(t, c)
	})
}

func proxyAddr(node int) string { return fmt.Sprint("127.0.0.1:", 81+node) }

func (c *turnCluster) setTables() {
	table := Table(c.store.View(), "", &LocalRestarts{})
	for i := range table.Services {
		for k := range 2 + i%6 {
			row := proxy.Row{Number: k + 1, Generation: 1, Addr: "127.0.0.1:80", Direct: true}
			table.Services[i].Rows = append(table.Services[i].Rows, row)
		}
	}

	for _, p := range c.proxies {
		p.SetTable(table)
	}
}

func dialQuickContainer(context.Context, net.Dialer, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		for reader := bufio.NewReader(far); ; {
			if _, err := http.ReadRequest(reader); err != nil {
				return
			}
			io.WriteString(far, "HTTP/1.1 204 No Content\r\n\r\n")
		}
	}()
	return near, nil
}

func (c *turnCluster) apply(stamp time.Time, command fsm.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	data, err := fsm.Encode(stamp.UnixMilli(), command)
	if err != nil {
		return nil, err
	}

	result := c.store.Apply(c.store.View().Applied+1, 1, data)
	err, _ = result.(error)
	return result, err
}

func (c *turnCluster) mustApply(command fsm.Command) {
	c.t.Helper()
	if _, err := c.apply(time.Now(), command); err != nil {
		c.t.Fatalf("%T: %v", command, err)
	}
}

// propose commits a command even if its caller has given up meanwhile.
func (c *turnCluster) propose(ctx context.Context, command fsm.Command) (any, error) {
	c.mu.Lock()
	c.commands = append(c.commands, command)
	losesCommand, losesResponse := c.random.Float64() < c.lossRate, c.random.Float64() < c.lossRate
	stamp, commitTime := time.Now(), c.commitTime
	c.mu.Unlock()

	if losesCommand {
		return nil, errors.New("no leader")
	}

	time.Sleep(commitTime)
	result, err := c.apply(stamp, command)
	if losesResponse || ctx.Err() != nil {
		return nil, errors.New("unknown outcome")
	}
	return result, err
}

func (c *turnCluster) setFaults(commitTime time.Duration, lossRate float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.commitTime, c.lossRate = commitTime, lossRate
}

func (c *turnCluster) draw(n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.random.IntN(n)
}

// get sends a request, checks that no other had its turn, and returns the turn with its source.
func (c *turnCluster) get(node int, service string) string {
	start := time.Now()
	request, _ := http.NewRequest(http.MethodGet, "http://"+proxyAddr(node)+"/api/v1/acts", nil)
	request.Host = service + ".test"
	response, err := c.client.RoundTrip(request)
	if err != nil {
		c.t.Errorf("%s: %v", service, err)
		return ""
	}
	response.Body.Close()

	c.mu.Lock()
	defer c.mu.Unlock()

	turn := response.Header.Get("X-Orch-Turn")
	if seen := c.turns[service+turn]; seen || response.StatusCode != http.StatusNoContent {
		c.t.Errorf("%s: status %d, turn %q, seen = %t; want 204 and a new turn", service, response.StatusCode, turn, seen)
	}

	c.turns[service+turn] = true
	c.shares[service][response.Header.Get("X-Orch-Container")]++
	if !time.Now().Equal(start) || strings.HasSuffix(turn, "local") {
		c.waited++
	}
	return turn
}

// send sends rate requests a second to random services and nodes. It returns the commands of that time,
// and how many of the requests waited.
func (c *turnCluster) send(rate, seconds int) (commands []fsm.Command, waited int) {
	c.takeRecords()

	var requests sync.WaitGroup
	for range rate * seconds {
		node, service := c.draw(len(c.proxies)), c.names[c.draw(len(c.names))]
		requests.Go(func() { c.get(node, service) })
		time.Sleep(time.Second / time.Duration(rate))
	}
	requests.Wait()

	return c.takeRecords()
}

func (c *turnCluster) takeRecords() (commands []fsm.Command, waited int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	commands, waited = c.commands, c.waited
	c.commands, c.waited = nil, 0
	return commands, waited
}

// checkCounts checks that the state has counted each request once.
func (c *turnCluster) checkCounts() {
	c.t.Helper()
	for _, sv := range c.store.View().Services {
		sent := 0
		for _, share := range c.shares[sv.Name] {
			sent += share
		}

		if got := sv.Requests(time.Now().UnixMilli(), time.Hour.Milliseconds()); got != uint64(sent) {
			c.t.Errorf("%s has %d requests, want %d", sv.Name, got, sent)
		}
	}
}

func (c *turnCluster) checkShares() {
	c.t.Helper()
	for name, byContainer := range c.shares {
		shares := slices.Collect(maps.Values(byContainer))
		if len(shares) > 0 && slices.Max(shares)-slices.Min(shares) > len(c.proxies) {
			c.t.Errorf("shares of %s = %v, want them to differ by at most one for each node", name, byContainer)
		}
	}
}
