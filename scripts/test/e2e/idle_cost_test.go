package e2e

import (
	"fmt"
	"os"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// TestIdleContainerCost is a benchmark. It compares, at the same time, the CPU time of idle nodes that each run eight
// containers of one kind.
func TestIdleContainerCost(t *testing.T) {
	runAlone(t, isBenchmark)
	if os.Getenv("BENCH_IDLE") == "" {
		testutil.NotApplicable(t, "run make bench-idle")
	}

	const span = 30 * time.Second
	const server = `command: [-listen, "tcp,:8000"], expose: [8000], `
	kinds := []struct{ name, keys string }{
		{"servers with health.path", server + "x-orch: {container_port: 8000, health: {path: /}}"},
		{"servers with the default check", server + "x-orch: {container_port: 8000}"},
		{"workers", quickRollout},
	}

	var clusters []*cluster
	for _, kind := range kinds {
		c, _ := startConsumers(t, 1)
		c.mustDeployServices("app: {image: IMAGE, deploy: {replicas: 8}, " + kind.keys + "}")
		clusters = append(clusters, c)
	}

	for tick, round := time.Tick(span), 0; round < 2; round++ {
		used := make([]time.Duration, len(clusters))
		for i, c := range clusters {
			used[i] = c.via.CPUTime()
		}

		<-tick
		for i, c := range clusters {
			used[i] = c.via.CPUTime() - used[i]
			fmt.Printf("eight idle %-31s %.2f%% of a core; ratio %.2f\n",
				kinds[i].name+":", 100*used[i].Seconds()/span.Seconds(), float64(used[i])/float64(used[0]))
		}
	}
}
