package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"orch/agent/api"
)

// probeTimeout is how long a visitor waits for an answer: longer than a container is paused for.
const probeTimeout = 90 * time.Second

// prober are requests to the public ports of all nodes while something breaks.
type prober struct {
	clients map[string]*http.Client // by node
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	mu      sync.Mutex
	results []probeResult
}

// probeResult is one request; cause is empty where it was answered.
type probeResult struct {
	node  string
	start time.Time
	cause string
}

// startProber sends requests until stop, rate of them a second. Each node has to answer one before.
func startProber(ctx context.Context, c *api.Client, t api.ChaosTarget, rate int) (*prober, error) {
	probing, end := context.WithCancel(ctx)
	v := &prober{cancel: end, clients: map[string]*http.Client{}}
	if t.Path == "" || rate == 0 { // nothing there takes requests
		return v, nil
	}
	nodes, err := c.Nodes(ctx)
	if err != nil {
		end()
		return nil, err
	}
	for _, n := range nodes {
		client := newProbeClient(n.ProxyAddr)
		if cause := sendProbe(ctx, client, t); cause != "" {
			v.stop()
			return nil, fmt.Errorf("node %s does not answer at %s from here, before the fault is made: %s; run this where clients reach it, or with --rate 0", n.ID, n.ProxyAddr, cause)
		}
		v.clients[n.ID] = client
		v.wg.Go(func() {
			v.probeNode(ctx, probing, n.ID, client, t, time.Duration(len(nodes))*time.Second/time.Duration(rate))
		})
	}
	return v, nil
}

// probeNode sends requests to one node as long as asking lasts; none waits for the one before.
func (v *prober) probeNode(ctx, probing context.Context, node string, client *http.Client, t api.ChaosTarget, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-probing.Done():
			return
		case <-tick.C:
		}
		v.wg.Go(func() {
			x := probeResult{node: node, start: time.Now()}
			x.cause = sendProbe(ctx, client, t)
			v.mu.Lock()
			defer v.mu.Unlock()
			v.results = append(v.results, x)
		})
	}
}

// isServing says whether a node takes requests, as far as it is asked for any.
func (v *prober) isServing(ctx context.Context, node string) bool {
	client := v.clients[node]
	return client == nil || sendProbe(ctx, client, api.ChaosTarget{Path: "/-/alive"}) == ""
}

// stop returns when the last request has its answer.
func (v *prober) stop() {
	v.cancel()
	v.wg.Wait()
}

// newProbeClient reaches a node whatever name is asked for, each time on a new connection.
func newProbeClient(proxyAddr string) *http.Client {
	host, port, _ := net.SplitHostPort(proxyAddr)
	return &http.Client{Timeout: probeTimeout, Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		_, to, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, err
		}
		if to == "80" {
			to = port
		}
		return (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, network, net.JoinHostPort(host, to))
	}}}
}

// sendProbe sends one request and says what was wrong with the answer; what the service itself says is
// no fault of the cluster's.
func sendProbe(ctx context.Context, client *http.Client, t api.ChaosTarget) (cause string) {
	host := t.Host
	if host == "" {
		host = "orch.invalid" // any will do
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+host+t.Path, nil)
	if err != nil {
		return err.Error()
	}
	resp, err := client.Do(req)
	if err == nil {
		defer resp.Body.Close()
		_, err = io.Copy(io.Discard, resp.Body)
	}
	var ne net.Error
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "connection cut off"
	case errors.As(err, &ne) && ne.Timeout():
		return "no answer in time"
	case err != nil:
		return err.Error()
	case resp.StatusCode == http.StatusBadGateway, resp.StatusCode == http.StatusServiceUnavailable, resp.StatusCode == http.StatusGatewayTimeout:
		return "answer " + resp.Status
	}
	return ""
}

// summarize counts the requests, and returns how many have failed that were not on what broke: those by
// a node whose daemon was down, and those that had begun before a broken container was noticed.
func (v *prober) summarize(result *chaosResult, w *recoveryWatcher) (unexpected int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	result.Causes = map[string]int{}
	for _, x := range v.results {
		result.Requests++
		if x.cause == "" {
			continue
		}
		result.Failed++
		result.Causes[fmt.Sprintf("by %s: %s", x.node, x.cause)]++
		expected := x.node == result.Node && !x.start.After(w.healthy)
		if result.Fault != api.LeaderKilled {
			expected = !x.start.After(w.noticed)
		}
		if !expected {
			unexpected++
		}
	}
	return unexpected
}
