package cloudflare

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// testCluster has three nodes with private cluster addresses. Its HTTP requests never leave the process.
type testCluster struct {
	t         *testing.T
	api       *testutil.Cloudflare
	state     *fsm.State
	key       []byte
	addrs     map[string][]string // of the nodes that respond
	deposed   bool
	intercept func(http.ResponseWriter, *http.Request) (handled bool)
}

func newTestCluster(t *testing.T) *testCluster {
	c := &testCluster{t: t, key: pki.NewSealKey(), state: &fsm.State{Level: fsm.NewestLevel, ClusterID: "c1"}, addrs: map[string][]string{},
		api: &testutil.Cloudflare{Zones: map[string][]testutil.CloudflareRecord{"a.test": nil, "b.test": nil}, NameServer: "127.0.0.1:1"}}
	for _, i := range []string{"1", "2", "3"} {
		c.state.Nodes = append(c.state.Nodes, fsm.Node{ID: "n" + i, Addr: "10.0.0." + i, Status: fsm.NodeAlive})
		c.addrs["n"+i] = []string{"192.0.2." + i, "2001:DB8:0::" + i, "192.0.2.100"}
	}
	login, err := c.newLeader().Login(t.Context(), validLogin())
	if err != nil {
		t.Fatal(err)
	}
	c.apply(fsm.SetDNSLogin{Login: login, By: "alice"})
	return c
}

func validLogin() api.DNSLoginRequest {
	return api.DNSLoginRequest{Provider: provider, Token: testutil.CloudflareToken, URL: "http://127.0.0.1:1"}
}

func (c *testCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if c.intercept == nil || !c.intercept(w, r) {
		c.api.ServeHTTP(w, r)
	}
	return w.Result(), nil
}

func (c *testCluster) barrier(ctx context.Context) error {
	if c.deposed {
		return errors.New("leadership lost")
	}
	return ctx.Err()
}

func (c *testCluster) propose(ctx context.Context, cmd fsm.Command) (_ any, err error) {
	_, err = fsm.Encode(1, cmd)
	if err = errors.Join(err, c.barrier(ctx)); err == nil {
		c.state, _, err = fsm.Apply(c.state, c.state.Applied+1, 1, 1, cmd)
	}
	return nil, err
}

func (c *testCluster) apply(cmd fsm.Command) {
	c.t.Helper()
	if _, err := c.propose(c.t.Context(), cmd); err != nil {
		c.t.Fatal(err)
	}
}

// newLeader returns a leader that knows nothing but the state.
func (c *testCluster) newLeader() *failoverTarget {
	s := New(Config{
		State: func() *fsm.State { return c.state }, ClusterKey: func() []byte { return c.key }, IsLeader: func() bool { return !c.deposed },
		Barrier: c.barrier, Propose: c.propose, Logger: slog.New(slog.DiscardHandler),
		PeerAddresses: func(_ context.Context, node string) ([]string, error) {
			if c.addrs[node] == nil {
				return nil, errors.New("unreachable")
			}
			return c.addrs[node], nil
		},
	})
	s.transport = c
	return &failoverTarget{Service: s}
}

// point makes a new leader publish the nodes.
func (c *testCluster) point(nodes ...string) {
	c.t.Helper()
	if _, err := c.newLeader().Publish(c.t.Context(), nodes); err != nil {
		c.t.Fatal(err)
	}
}

func zoneOf(name string) string { return name[len(name)-len("a.test"):] }

func (c *testCluster) add(name string, proxied bool, addrs ...string) {
	for i, addr := range addrs {
		r := testutil.CloudflareRecord{ID: name + addr, Type: recordType(addr), Name: name, Content: addr, TTL: 60 + i, Comment: "for " + addr}
		if proxied {
			r.Proxied, r.TTL = true, 1
		}
		c.api.Zones[zoneOf(name)] = append(c.api.Zones[zoneOf(name)], r)
	}
}

func (c *testCluster) expect(name string, want ...string) {
	c.t.Helper()
	var got []string
	for _, r := range c.api.Zones[zoneOf(name)] {
		if r.Name == name {
			got = append(got, r.Content)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		c.t.Errorf("%s = %v, want %v", name, got, want)
	}
}

// dump lists all records with their settings.
func (c *testCluster) dump() string {
	var lines []string
	for _, records := range c.api.Zones {
		for _, r := range records {
			lines = append(lines, fmt.Sprintln(r.Name, r.Type, r.Content, r.TTL, r.Proxied, r.Comment))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), testutil.CloudflareToken) {
		t.Errorf("error = %v, want %q and no token", err, want)
	}
}
