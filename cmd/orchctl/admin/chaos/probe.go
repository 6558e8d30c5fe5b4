package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"time"

	"orch/agent/api"
)

// probeTimeout is how long a probe waits for a response. It exceeds the longest container pause.
const probeTimeout = 90 * time.Second

// prober sends requests to the public ports of all nodes during a fault.
type prober struct {
	clients map[string]*http.Client // by node
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	mu      sync.Mutex
	results []probeResult
}

// probeResult is the outcome of one request. Its cause is empty if it succeeded.
type probeResult struct {
	node  string
	start time.Time
	cause string
}

// startProber sends rate requests per second until stop is called. It fails unless every node
// responds to an initial request.
func startProber(ctx context.Context, c *api.Client, t api.ChaosTarget, rate int) (*prober, error) {
	probing, cancel := context.WithCancel(ctx)
	p := &prober{cancel: cancel, clients: map[string]*http.Client{}}
	if t.Path == "" || rate == 0 { // there is nothing to send requests to
		return p, nil
	}

	nodes, err := c.Nodes(ctx)
	if err != nil {
		cancel()
		return nil, err
	}

	for _, n := range nodes {
		client := newProbeClient(n.ProxyAddr)
		if cause := sendProbe(ctx, client, t); cause != "" {
			p.stop()
			return nil, fmt.Errorf("node %s is not reachable at %s from here, even before the fault: %s; run this command where clients can reach the node, or pass --rate 0",
				n.ID, n.ProxyAddr, describeCause(cause))
		}

		p.clients[n.ID] = client
		p.wg.Go(func() {
			p.probeNode(ctx, probing, n.ID, client, t, time.Duration(len(nodes))*time.Second/time.Duration(rate))
		})
	}

	return p, nil
}

// probeNode sends requests to one node at a fixed rate until probing is canceled. Requests do not
// wait for earlier ones.
func (p *prober) probeNode(ctx, probing context.Context, node string, client *http.Client, t api.ChaosTarget, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-probing.Done():
			return
		case <-tick.C:
		}
		p.wg.Go(func() {
			x := probeResult{node: node, start: time.Now()}
			x.cause = sendProbe(ctx, client, t)
			p.mu.Lock()
			defer p.mu.Unlock()
			p.results = append(p.results, x)
		})
	}
}

// isServing reports whether a node serves requests. It is true for nodes that are not probed.
func (p *prober) isServing(ctx context.Context, node string) bool {
	client := p.clients[node]
	return client == nil || sendProbe(ctx, client, api.ChaosTarget{Path: "/-/alive"}) == ""
}

// stop stops sending requests and waits for those in flight.
func (p *prober) stop() {
	p.cancel()
	p.wg.Wait()
}

// newProbeClient returns a client that connects to one node regardless of the URL's host, with a
// new connection per request.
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

// sendProbe sends one request and returns why it failed, or "". An error response from the service
// itself does not count as a failure. The causes are keys in the JSON output, so their wording is
// fixed; describeCause rewords them for display.
func sendProbe(ctx context.Context, client *http.Client, t api.ChaosTarget) (cause string) {
	host := t.Host
	if host == "" {
		host = "orch.invalid" // the service accepts any host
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

// describeCause rewords the cause of a failed request, with or without its "by NODE: " prefix.
func describeCause(cause string) string {
	if rest, ok := strings.CutPrefix(cause, "by "); ok {
		node, reason, _ := strings.Cut(rest, ": ")
		return "on " + node + ": " + describeCause(reason)
	}
	switch status, isResponse := strings.CutPrefix(cause, "answer "); {
	case isResponse:
		return "status " + status
	case cause == "no answer in time":
		return "timed out"
	case cause == "connection cut off":
		return "connection reset or closed"
	}
	return cause
}

// summarize counts the requests and returns the number of unexpected failures. A failure is
// expected if the request went to a node whose daemon was down, or started before the faulted
// container was detected.
func (p *prober) summarize(result *chaosResult, w *recoveryWatcher) (unexpected int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	result.Causes = map[string]int{}
	for _, x := range p.results {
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
