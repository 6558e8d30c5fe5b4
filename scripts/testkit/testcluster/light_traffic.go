package testcluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"
)

// lightRate is the requests a second for each service.
const lightRate = 6

// LightTraffic is a few requests a second for each of many services. It has a Load for each service.
type LightTraffic []*Load

// NewLightTraffic returns the traffic for the services s00, s01 and so on.
func NewLightTraffic(services int) LightTraffic {
	traffic := make(LightTraffic, services)
	for i := range traffic {
		traffic[i] = &Load{Host: fmt.Sprintf("s%02d.test", i)}
	}
	return traffic
}

// Spec returns the services for WriteSpec. Each has two containers, and counts every request for
// as long as possible. Each also gets the extra lines.
func (t LightTraffic) Spec(extra ...string) string {
	const format = `name: s%02d
image: IMAGE
hosts: [%s]
user: "10001:10001"
env: {ACTS_DATA: /tmp}
debug_headers: true
scale: {min: 2, max: 2, count: all, window: 10m}
rollout: {steady: 1s, healthy_within: 10m}
%s
`

	var specs []string
	for i, load := range t {
		specs = append(specs, fmt.Sprintf(format, i, load.Host, strings.Join(extra, "\n")))
	}
	return strings.Join(specs, "---\n")
}

// Run sends requests at a steady rate, each to a random service through a random node, until ctx is done.
// It then waits for their responses.
func (t LightTraffic) Run(ctx context.Context, nodes []*Node) {
	var requests sync.WaitGroup
	defer requests.Wait()

	ticker := time.NewTicker(time.Second / time.Duration(lightRate*len(t)))
	defer ticker.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		load, node := t[rand.N(len(t))], nodes[rand.N(len(nodes))]
		requests.Go(func() { load.Burst(context.WithoutCancel(ctx), []*Node{node}, "/api/v1/categories", 1) })
	}
}

// Err describes the failed requests of the first service that has any.
func (t LightTraffic) Err() error {
	for _, load := range t {
		if failures := load.Failures(); len(failures) > 0 {
			return fmt.Errorf("%d requests for %s failed, the first: %v", len(failures), load.Host, failures[0])
		}
	}
	return nil
}
