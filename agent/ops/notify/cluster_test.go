package notify

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/scripts/testkit/memnet"
)

// testCluster is three notifiers on one real state machine, and an HTTP server for their targets.
// The test decides who leads and what is wrong.
type testCluster struct {
	fenced atomic.Bool
	*testing.T
	store *fsm.Store
	host  memnet.Host
	dir   string
	stop  map[string]func()

	mu           sync.Mutex
	running      map[string]*Notifier
	leader       string
	seen         Observation
	observations int
	offline      string                      // a node that reaches no target
	handlers     map[string]http.HandlerFunc // by target; the default accepts
	requests     map[string][]received       // by target
}

type received struct{ id, body string }

const receiverAddr = "192.0.2.1:80" // on the in-memory network

// withCluster runs a test under virtual time, with n1 as the leader and the JSON target "ops".
func withCluster(t *testing.T, test func(*testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{T: t, store: fsm.NewStore(), host: memnet.New().Host("192.0.2.1"), dir: t.TempDir(), leader: "n1",
			stop: map[string]func(){}, running: map[string]*Notifier{}, handlers: map[string]http.HandlerFunc{}, requests: map[string][]received{}}
		l, err := c.host.Listen(receiverAddr)
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: c}
		go server.Serve(l)
		t.Cleanup(func() { server.Close() })
		c.commit(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
		c.start("n1", "n2", "n3")
		synctest.Wait()
		c.addTarget("ops", fsm.NotifyJSON)
		c.advance(passInterval / 2) // so that the test acts between passes
		test(c)
	})
}

func (c *testCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	var handler http.HandlerFunc
	c.locked(func() {
		name := r.URL.Path[1:]
		handler, c.requests[name] = c.handlers[name], append(c.requests[name], received{r.Header.Get("Webhook-Id"), string(body)})
	})
	if handler != nil {
		handler(w, r)
	}
}

func (c *testCluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

type testNode struct {
	*fsm.Store
	c  *testCluster
	id string
}

func (n testNode) leader() (id string, member bool) {
	n.c.locked(func() { id = n.c.leader })
	return id, true
}

func (n testNode) LeaderView(context.Context) (*fsm.State, error) {
	if leader, _ := n.leader(); leader != n.id {
		return nil, errors.New("not the leader")
	}
	return n.View(), nil
}

func (n testNode) propose(_ context.Context, command fsm.Command) (any, error) {
	if leader, _ := n.leader(); leader == "" || leader != n.id && command.Kind() != fsm.KindNote {
		return nil, errors.New("not the leader")
	}
	n.c.commit(command)
	return nil, nil
}

func (n testNode) observe(context.Context, *fsm.State) (seen Observation) {
	n.c.locked(func() { seen, n.c.observations = n.c.seen, n.c.observations+1 })
	return seen
}

func (n testNode) peers(context.Context, *fsm.State) map[string]Peer {
	peers := map[string]Peer{}
	n.c.locked(func() {
		for id, other := range n.c.running {
			peers[id] = Peer{Outage: other.Outage()}
		}
	})
	delete(peers, n.id)
	return peers
}

func (n testNode) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	var offline bool
	if n.c.locked(func() { offline = n.c.offline == n.id }); offline {
		return nil, errors.New("offline")
	}
	return n.c.host.Dial(ctx, addr)
}

func unsealed(t fsm.NotifyTarget) (fsm.NotifyTarget, error) { return t, nil }

func (c *testCluster) start(ids ...string) {
	for _, id := range ids {
		node := testNode{c.store, c, id}
		n := New(Config{
			Node: id, Now: func() int64 { return time.Now().UnixMilli() }, Leader: node.leader, Propose: node.propose, Observe: node.observe,
			Peers: node.peers, EventReason: func(_ *fsm.State, e fsm.Event) string { return e.Reason }, Unseal: unsealed,
			Fenced:     c.fenced.Load,
			OutageFile: filepath.Join(c.dir, id), Transport: &http.Transport{DialContext: node.dial}, Logger: slog.New(slog.DiscardHandler),
		}, node)
		c.locked(func() { c.running[id] = n })
		ctx, cancel := context.WithCancel(c.Context())
		done := make(chan error)
		go func() { done <- n.Run(ctx) }()
		c.stop[id] = sync.OnceFunc(func() {
			cancel()
			<-done
			c.locked(func() { delete(c.running, id) })
		})
		c.Cleanup(c.stop[id])
	}
}

func (c *testCluster) commit(command fsm.Command) {
	c.locked(func() {
		data, err := fsm.Encode(time.Now().UnixMilli(), command)
		if err == nil {
			err, _ = c.store.Apply(c.store.View().Applied+1, 1, data).(error)
		}
		if err = errors.Join(err, fsm.Check(c.store.View())); err != nil {
			c.Errorf("%T: %v", command, err)
		}
	})
}

func (c *testCluster) addTarget(name string, format fsm.NotifyFormat) {
	c.commit(fsm.AddNotifyTarget{Name: name, Format: format, URL: "http://" + receiverAddr + "/" + name, SigningSecret: "whsec_AAAA"})
}

func (c *testCluster) target(name string) fsm.NotifyTarget {
	t, _ := c.store.View().Notifications.Target(name)
	return t
}

func (c *testCluster) elect(id string) { c.locked(func() { c.leader = id }) }

func (c *testCluster) handle(name string, h http.HandlerFunc) {
	c.locked(func() { c.handlers[name] = h })
}

func (c *testCluster) advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// observeFor lets time pass with exactly these problems.
func (c *testCluster) observeFor(d time.Duration, problems ...Problem) {
	c.locked(func() { c.seen = Observation{Problems: problems} })
	c.advance(d)
}

// take returns the requests to a target since the last call.
func (c *testCluster) take(name string) (list []received) {
	c.locked(func() { list, c.requests[name] = c.requests[name], nil })
	return list
}

// expect is like take, and compares the type and key of each request.
func (c *testCluster) expect(name string, want ...string) []received {
	c.Helper()
	list, got := c.take(name), []string{}
	for _, r := range list {
		var m struct {
			Type string
			Data struct{ Key string }
		}
		if err := json.Unmarshal([]byte(r.body), &m); err != nil {
			c.Fatal(err)
		}
		got = append(got, m.Type+" "+m.Data.Key)
	}
	if !slices.Equal(got, want) {
		c.Fatalf("%s received %q, want %q", name, got, want)
	}
	return list
}
