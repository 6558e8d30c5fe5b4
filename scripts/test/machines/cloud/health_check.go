package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/hcl/v2"
)

// healthCheck simulates an aws_route53_health_check. An address starts healthy and changes state
// after Threshold consecutive results to the contrary.
type healthCheck struct {
	IP        string   `hcl:"ip_address"`
	Port      int      `hcl:"port"`
	Path      string   `hcl:"resource_path"`
	Interval  int      `hcl:"request_interval"` // seconds
	Threshold int      `hcl:"failure_threshold"`
	Rest      hcl.Body `hcl:",remain"`

	mu        sync.Mutex
	unhealthy bool
	streak    int // consecutive results that contradict the current state
}

// run probes the address until ctx is done.
func (c *healthCheck) run(ctx context.Context, probe func(ctx context.Context, url string) error) {
	tick := time.NewTicker(time.Duration(c.Interval) * time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			c.record(probe(ctx, "http://"+net.JoinHostPort(c.IP, strconv.Itoa(c.Port))+c.Path))
		}
	}
}

func (c *healthCheck) record(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unhealthy == (err != nil) {
		c.streak = 0
		return
	}
	if c.streak++; c.streak >= c.Threshold {
		c.unhealthy, c.streak = !c.unhealthy, 0
	}
}

func (c *healthCheck) healthy() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.unhealthy
}

// client has the timeouts of Route 53: 4 s to connect and 2 s for the response.
var client = &http.Client{Timeout: 6 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

func get(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode >= 400 {
		return fmt.Errorf("%s: %s", url, resp.Status)
	}
	return nil
}
