package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/agent/api"
	"orch/scripts/testkit/testutil"
)

// testNode is a complete node in this process, on its own loopback address.
type testNode struct {
	*api.Client // for its admin socket
	t           *testing.T
	cfg         Config
	timeout     time.Duration        // of waitFor, if testTimeout is too short
	node        *Node                // of the current run; read it only after stop
	metrics     *prometheus.Registry // of the current run
	stop        func()               // stops the node and waits; may be called twice
	wait        func()               // waits until the node exits
}

// nextLoopback returns an address on which all ports belong to the caller.
func nextLoopback() string { return testutil.ReserveNetwork() + ".1" }

// startNode starts a node with an empty data directory. options modify its configuration.
func startNode(t *testing.T, id, ip string, options ...func(*Config)) *testNode {
	t.Helper()
	dir := testutil.TempDir(t)
	c := Default()
	c.NodeID, c.Addr, c.DataDir, c.Socket = id, ip, filepath.Join(dir, "data"), filepath.Join(dir, "s")
	c.ProxyAddr, c.MetricsAddr = ip+":8480", ip+":7483"
	c.Engine, c.ProcessImages, c.Firewall, c.Version = "process", map[string]string{"none": "/bin/true"}, firewallOff, "v1"
	c.Watchdog.Command = []string{"/proc/self/exe", watchdogArg}
	for _, f := range options {
		f(&c)
	}
	d := &testNode{t: t, cfg: c.Complete()}
	d.start()
	return d
}

// runConfig returns the configuration for one run.
func (tn *testNode) runConfig() Config {
	cfg := tn.cfg
	cfg.Registry, cfg.Logger = prometheus.NewRegistry(), testutil.Logger(tn.t, slog.LevelError+1)
	return cfg
}

func (tn *testNode) start() {
	tn.t.Helper()
	cfg := tn.runConfig()
	tn.metrics = cfg.Registry
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	node := new(Node)
	tn.node = node
	go func() { ended <- node.run(ctx, cfg) }()
	tn.Client = api.NewClient(cfg.Socket, nil)
	client, stopped := tn.Client, false
	wait := func() {
		if stopped {
			return
		}
		stopped = true
		select {
		case err := <-ended:
			if err != nil {
				tn.t.Errorf("%s: %v", cfg.NodeID, err)
			}
		case <-time.After(4 * testTimeout):
			tn.t.Errorf("%s did not stop", cfg.NodeID)
		}
		client.Close()
	}
	tn.wait = wait
	tn.stop = func() { cancel(); wait() }
	tn.t.Cleanup(tn.stop)
	tn.waitFor("it runs", func(ctx context.Context) error { return tn.Healthy(ctx) })
}

// testTimeout allows for a busy machine.
const testTimeout = 30 * time.Second

// waitFor polls until the check returns nil.
func (tn *testNode) waitFor(what string, check func(ctx context.Context) error) {
	tn.t.Helper()
	timeout := max(testTimeout, tn.timeout)
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := check(ctx)
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			tn.t.Fatalf("%s: not within %s: %s: %v", tn.cfg.NodeID, timeout, what, err)
		case <-tick.C:
		}
	}
}

// checkReady queries the readiness endpoint, as a load balancer would.
func (tn *testNode) checkReady(ctx context.Context) error {
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+tn.cfg.MetricsAddr+"/-/ready", nil)
	if err != nil {
		return err
	}
	q.Close = true
	resp, err := http.DefaultClient.Do(q)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("ready: %s", resp.Status)
	}
	return nil
}

// startCluster starts a cluster of voters. The first node is the leader.
func startCluster(t *testing.T, ids ...string) []*testNode {
	t.Helper()
	first := startNode(t, ids[0], nextLoopback())
	a, err := first.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	all := []*testNode{first}
	for _, id := range ids[1:] {
		d := startNode(t, id, nextLoopback())
		if _, err := d.Join(t.Context(), first.cfg.APIAddr, a.Token.Token); err != nil {
			t.Fatal(err)
		}
		all = append(all, d)
	}
	return all
}

// nodeInfo returns this node's view of another.
func (tn *testNode) nodeInfo(ctx context.Context, id string) (api.NodeInfo, error) {
	nodes, err := tn.Nodes(ctx)
	for _, n := range nodes {
		if n.ID == id {
			return n, err
		}
	}
	return api.NodeInfo{}, err
}

// waitForNode waits until this node's view of another meets a condition.
func (tn *testNode) waitForNode(id string, cond func(api.NodeInfo) bool) {
	tn.t.Helper()
	tn.waitFor("the expected state of "+id, func(ctx context.Context) error {
		n, err := tn.nodeInfo(ctx, id)
		if err == nil && !cond(n) {
			err = fmt.Errorf("%+v", n)
		}
		return err
	})
}
