package testcluster

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Load sends GET requests through nodes and records the results.
type Load struct {
	NewConnections bool   // open a new connection for each request
	Host           string // the Host header, if it is not the address of the node
	OK             atomic.Int64
	Local          atomic.Int64 // successful requests that used a node-local turn
	longest        atomic.Int64 // highest latency in ns
	mu             sync.Mutex
	failed         []Failure
	shares         map[string]int
}

// Failure is a request that did not succeed.
type Failure struct {
	At   time.Time
	Node string
	What string
}

func (f Failure) String() string {
	return fmt.Sprintf("%s through %s: %s", f.At.Format("15:04:05.000"), f.Node, f.What)
}

// Workers is the number of concurrent requests per node. Run stops after MaxRequests successful
// requests.
const (
	Workers     = 4
	MaxRequests = 2_000_000
)

// Run sends GET requests for path through a node until ctx is done. Each worker waits for pause
// between requests.
func (l *Load) Run(ctx context.Context, n *Node, path string, pause time.Duration) {
	var wg sync.WaitGroup
	for range Workers {
		wg.Go(func() {
			for ctx.Err() == nil && l.OK.Load() < MaxRequests {
				if failure := l.sendRequest(ctx, n, path); failure != "" && ctx.Err() == nil {
					l.mu.Lock()
					l.failed = append(l.failed, Failure{At: time.Now(), Node: n.ID, What: failure})
					l.mu.Unlock()
				}
				select {
				case <-ctx.Done():
				case <-time.After(pause):
				}
			}
		})
	}
	wg.Wait()
}

func (l *Load) sendRequest(ctx context.Context, n *Node, path string) string {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL(path), nil)
	if err != nil {
		return err.Error()
	}
	req.Host = l.Host
	req.Close = l.NewConnections
	start := time.Now()
	resp, err := n.cluster.HTTP.Do(req)
	if err != nil {
		return err.Error()
	}
	var body []byte
	if resp.StatusCode >= 300 {
		body, _ = io.ReadAll(io.LimitReader(resp.Body, 200)) // the proxy's own errors name their cause there
	}
	discardBody(resp.Body)
	for took := int64(time.Since(start)); ; {
		if was := l.longest.Load(); was >= took || l.longest.CompareAndSwap(was, took) {
			break
		}
	}
	if resp.StatusCode >= 300 {
		return fmt.Sprintf("%s from %s after %s: %q", resp.Status, resp.Header.Get("X-Orch-Container"),
			time.Since(start).Round(time.Millisecond), body)
	}
	l.OK.Add(1)
	if strings.HasSuffix(resp.Header.Get("X-Orch-Turn"), " local") {
		l.Local.Add(1)
	}
	l.mu.Lock()
	if l.shares == nil {
		l.shares = map[string]int{}
	}
	l.shares[resp.Header.Get("X-Orch-Container")]++
	l.mu.Unlock()
	return ""
}

// Longest returns the highest latency so far.
func (l *Load) Longest() time.Duration { return time.Duration(l.longest.Load()) }

// Failures returns the requests that have failed so far.
func (l *Load) Failures() []Failure {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]Failure(nil), l.failed...)
}

// Shares returns the number of responses from each container, by X-Orch-Container.
func (l *Load) Shares() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make(map[string]int, len(l.shares))
	maps.Copy(out, l.shares)
	return out
}

// Burst sends exactly total GET requests for path, spread evenly over the nodes with Workers
// concurrent requests each, and waits for all responses.
func (l *Load) Burst(ctx context.Context, nodes []*Node, path string, total int) {
	var wg sync.WaitGroup
	for i, n := range nodes {
		left := &atomic.Int64{}
		left.Store(int64(total/len(nodes) + min(1, max(0, total%len(nodes)-i))))
		for range Workers {
			wg.Go(func() {
				for left.Add(-1) >= 0 && ctx.Err() == nil {
					if failure := l.sendRequest(ctx, n, path); failure != "" {
						l.mu.Lock()
						l.failed = append(l.failed, Failure{At: time.Now(), Node: n.ID, What: failure})
						l.mu.Unlock()
					}
				}
			})
		}
	}
	wg.Wait()
}
