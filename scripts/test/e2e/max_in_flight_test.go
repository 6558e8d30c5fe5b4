package e2e

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
)

// max_in_flight takes effect in the running container, for requests from outside and for calls by name.
func TestMaxInFlightLimitsARunningContainer(t *testing.T) {
	const limit = 2
	runParallel(t)
	common := "\nimage: " + testdataImage(t, "concurrent") + "\nhealth: {failures: 10}\nscale: {min: 1, max: 1}\n"
	paths := map[string]string{"requests from outside": "/work", "calls by name": "/call"}

	c, _ := startCluster(t, 1, "")
	c.applyFile("web", "name: web"+common)
	c.applyFile("front", "name: front"+common+"routes: [/call]\n")
	before := c.describeContainers(2)

	for kind, path := range paths {
		c.await(kind+" have no limit", func() error {
			peak, err := c.peakConcurrency(path)
			if err == nil && peak <= limit {
				return fmt.Errorf("the container served %d at once, want more", peak)
			}
			return err
		})
	}

	c.applyFile("web", fmt.Sprintf("name: web%smax_in_flight: %d\n", common, limit))
	for kind, path := range paths {
		c.await(kind+" are limited", func() error {
			peak, err := c.peakConcurrency(path)
			c.must(err) // the others wait, and none fails
			if peak != limit {
				return fmt.Errorf("the container served %d at once, want %d", peak, limit)
			}
			return nil
		})
	}

	if after := c.describeContainers(2); !maps.Equal(after, before) {
		t.Errorf("containers = %v, want %v as without the limit", after, before)
	}
}

// peakConcurrency sends a burst of requests to testdata/concurrent, and returns the most that it served at once.
func (c *cluster) peakConcurrency(path string) (int, error) {
	const clients = 12
	counts := make([]int, clients)
	errs := make([]error, clients)

	var running sync.WaitGroup
	for i := range clients {
		running.Go(func() {
			response, err := getWithHost(c, c.ctx, c.Nodes[0], "", path)
			if err != nil {
				errs[i] = err
				return
			}
			if _, err := fmt.Sscanf(response, "200 %d", &counts[i]); err != nil {
				errs[i] = fmt.Errorf("GET %s = %q, want 200 and a number", path, response)
			}
		})
	}
	running.Wait()

	return slices.Max(counts), errors.Join(errs...)
}
